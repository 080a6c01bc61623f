// SPDX-License-Identifier: GPL-2.0
/* The guest's side: what takes simulated time, the seeded stalls, and the runner's requests. */

#include <linux/delay.h>
#include <linux/fdtable.h>
#include <linux/file.h>
#include <linux/fs.h>
#include <linux/prandom.h>
#include <linux/reboot.h>
#include <linux/sched.h>
#include <linux/sched/clock.h>
#include <linux/sched/signal.h>
#include <linux/time-internal.h>
#include <linux/timekeeping.h>
#include <linux/uaccess.h>
#include <linux/wait.h>
#include <asm/unistd.h>
#include <as-layout.h>
#include <ordeal.h>

/* A system call and a reading of the time-stamp counter take this long, so that polling loops end. */
#define CALL_NS 2000
#define TSC_NS 256
#define FREE_READINGS 32
/* Without stalls, each request would end before the next begins, and no race would show. */
#define STALL_ONE_IN 20
#define LONGEST_STALL_US 500
#define REST_US 5000
/* Some syncs take much longer than the others. */
#define SLOW_ONE_IN 20
#define SLOW_FACTOR 10

/* The runner's system call. workloads/cluster/src/simulation/guest.rs describes the requests. */
#define REQUEST_NR 0x4f52
#define INTERFACE 1
enum request { VERSION, PRELOAD, BEGIN, AWAIT_STOP, THAW, BRANCH, POWER_OFF, DISK_LATENCY };

/* Time passes only in RUNNING and THAWED. */
static enum { BOOTING, RUNNING, FROZEN, THAWED } phase;
static DECLARE_WAIT_QUEUE_HEAD(phase_changed);
static struct rnd_state stalls;
static bool has_branched;
static u32 disk_latency_us;
/* The runner, and the start of its clock. */
static pid_t runner;
static u64 zero_ns;

asm(".pushsection .rodata; preload: .incbin \"arch/um/kernel/ordeal/preload.so\"; preload_end: .popsection");
extern const char preload[], preload_end[];

static long serve(enum request request, unsigned long first, unsigned long second)
{
	switch (request) {
	case VERSION:
		return INTERFACE;
	case PRELOAD:
		if (second < preload_end - preload || copy_to_user((void __user *)first, preload, preload_end - preload))
			return -EFAULT;
		return preload_end - preload;
	case BEGIN:
		prandom_seed_state(&stalls, get_random_u64());
		phase = RUNNING;
		return 0;
	case AWAIT_STOP:
		zero_ns = first;
		runner = current->tgid;
		return wait_event_killable(phase_changed, phase == FROZEN);
	case THAW:
		phase = THAWED;
		wake_up_all(&phase_changed);
		return 0;
	case BRANCH:
		return has_branched ? ordeal_control.branch_until_ns : 0;
	case DISK_LATENCY:
		disk_latency_us = first;
		return 0;
	case POWER_OFF:
		machine_power_off();
	}
	return -EINVAL;
}

/* The instants are polled, because a timer would change the run before it fires. */
static void poll_instants(void)
{
	u64 now = ktime_get_ns() - zero_ns;

	if (!has_branched && now >= ordeal_control.branch_ns) {
		has_branched = true;
		prandom_seed_state(&stalls, ordeal_control.branch_seed);
	}
	if (now >= ordeal_control.stop_ns) {
		phase = FROZEN;
		wake_up_all(&phase_changed);
	}
}

/* After the stop, init stays frozen: it would add later lines to the copies of the logs. */
static bool is_frozen(void)
{
	return phase == FROZEN ? current->tgid != runner : phase == THAWED && current->tgid == 1;
}

static bool waits_for_disk(struct uml_pt_regs *regs)
{
	struct file *file;
	bool is_synchronous;

	switch (UPT_SYSCALL_NR(regs)) {
	case __NR_fsync:
	case __NR_fdatasync:
	case __NR_msync:
	case __NR_syncfs:
		return true;
	case __NR_write:
	case __NR_writev:
	case __NR_pwrite64:
	case __NR_pwritev:
	case __NR_pwritev2:
		file = fget(UPT_SYSCALL_ARG1(regs));
		if (!file)
			return false;
		is_synchronous = file->f_flags & O_DSYNC;
		fput(file);
		return is_synchronous;
	}
	return false;
}

static void stall(u32 longest_us)
{
	u32 us = 1 + prandom_u32_state(&stalls) % longest_us;

	usleep_range(us, us);
}

/* Runs before every system call. Returns whether it has served the call. */
int ordeal_syscall(struct uml_pt_regs *regs)
{
	if (phase == RUNNING || phase == THAWED)
		time_travel_ndelay(CALL_NS);
	if (phase == RUNNING && prandom_u32_state(&stalls) % STALL_ONE_IN == 0)
		stall(LONGEST_STALL_US);
	if (phase == RUNNING && disk_latency_us && current->tgid != runner && waits_for_disk(regs)) {
		stall(2 * disk_latency_us * (prandom_u32_state(&stalls) % SLOW_ONE_IN ? 1 : SLOW_FACTOR));
		if (fatal_signal_pending(current))
			return true;
	}
	if (phase == RUNNING && runner)
		poll_instants();
	if (wait_event_killable(phase_changed, !is_frozen()))
		return true;
	if (UPT_SYSCALL_NR(regs) != REQUEST_NR)
		return false;
	UPT_AX(regs) = serve(UPT_SYSCALL_ARG1(regs), UPT_SYSCALL_ARG2(regs), UPT_SYSCALL_ARG3(regs));
	return true;
}

/* RDTSC and RDTSCP fault, and get the simulated time at 2 GHz. Returns whether the fault was one of them. */
int ordeal_emulate_tsc(struct uml_pt_regs *regs)
{
	u8 code[3];
	u64 cycles;

	if (copy_from_user(code, (void __user *)UPT_IP(regs), sizeof(code)))
		return false;
	if (!memcmp(code, "\x0f\x01\xf9", 3)) {
		UPT_CX(regs) = 0;
		UPT_IP(regs) += 3;
	} else if (!memcmp(code, "\x0f\x31", 2)) {
		UPT_IP(regs) += 2;
	} else {
		return false;
	}
	time_travel_ndelay(TSC_NS);
	cycles = 2 * sched_clock();
	UPT_AX(regs) = lower_32_bits(cycles);
	UPT_DX(regs) = upper_32_bits(cycles);
	return true;
}

void ordeal_link_clock(void *vdso)
{
	((unsigned long *)(vdso + PAGE_SIZE))[-1] = STUB_DATA + ORDEAL_CLOCK_OFFSET;
}

void ordeal_publish_clock(unsigned long stub_data)
{
	struct ordeal_clock *clock = (void *)stub_data + ORDEAL_CLOCK_OFFSET;

	/* With interrupts on, reading the clock would advance it. */
	guard(irqsave)();
	clock->ns[CLOCK_MONOTONIC] = ktime_get_ns();
	clock->ns[CLOCK_REALTIME] = ktime_mono_to_real(clock->ns[CLOCK_MONOTONIC]);
	clock->readings_left = FREE_READINGS;
}

/*
 * Names the running thread's program, and the node whose log it or an ancestor has as standard error. This is called at
 * instants that depend on the host, so it must change nothing, not even a lock.
 */
void ordeal_name_thread(const char **node, const char **program)
{
	struct task_struct *task;

	*node = "-";
	*program = current->group_leader->comm;
	for (task = current; task->tgid > 1; task = task->real_parent) {
		struct file *file = task->files ? task->files->fdt->fd[2] : NULL;

		if (file && !strcmp((const char *)file->f_path.dentry->d_name.name, "node.log"))
			*node = (const char *)file->f_path.dentry->d_parent->d_name.name;
	}
}

/* Lets the other threads run in place of one that spins. */
void ordeal_rest(void)
{
	usleep_range(REST_US, REST_US);
}
