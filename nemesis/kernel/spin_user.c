// SPDX-License-Identifier: GPL-2.0
/*
 * Threads switch only when they enter the kernel, so one that spins on a variable would hang the guest.
 *
 * A thread that computes for long is interrupted and single-stepped. If its registers go round a cycle, it is stepped to
 * the state with the lowest hash, which does not depend on when it was interrupted, and rests there. Otherwise it runs
 * on, and the guest sees nothing.
 */

#include <errno.h>
#include <linux/futex.h>
#include <signal.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <ucontext.h>
#include <unistd.h>
#include <os.h>
#include <mm_id.h>
#include <stub-data.h>
#include <ordeal.h>

#define FIRST_LIMIT_MS 20
#define MOST_STEPS 6000
#define TRAP_FLAG 0x100

_Static_assert(offsetof(struct stub_data, arch_data) + sizeof(struct stub_data_arch) <= ORDEAL_CLOCK_OFFSET,
	       "the clock overlaps the stub's data");

void wait_stub_done_seccomp(struct mm_id *mm, int running, int wait_sigsys);

/* The host CPU time after which the running thread is interrupted. */
static long limit_ms;

static long cpu_ms(int pid)
{
	struct timespec used;
	clockid_t clock;

	if (clock_getcpuclockid(pid, &clock) || clock_gettime(clock, &used))
		return 0;
	return used.tv_sec * 1000 + used.tv_nsec / 1000000;
}

/* Like FUTEX_WAIT on the stub. */
long ordeal_wait_for_stub(struct mm_id *mm, int is_internal)
{
	const struct timespec poll = { .tv_nsec = FIRST_LIMIT_MS * 1000000 };
	struct stub_data *stub = (void *)mm->stack;
	long since = -1;

	while (syscall(SYS_futex, &stub->futex, FUTEX_WAIT, FUTEX_IN_CHILD, is_internal ? NULL : &poll, NULL, 0)) {
		if (errno != ETIMEDOUT)
			return -1;
		if (since < 0)
			since = cpu_ms(mm->pid);
		else if (mm->pid > 0 && cpu_ms(mm->pid) - since >= limit_ms)
			kill(mm->pid, SIGALRM);
	}
	return 0;
}

static greg_t *registers(struct stub_data *stub)
{
	return ((mcontext_t *)&stub->sigstack[stub->mctx_offset])->gregs;
}

/* Runs one instruction. Returns whether the thread is still in user space. */
static int step(struct mm_id *mm, struct stub_data *stub)
{
	registers(stub)[REG_EFL] |= TRAP_FLAG;
	do
		wait_stub_done_seccomp(mm, 0, 0);
	while (stub->signal == SIGALRM);
	registers(stub)[REG_EFL] &= ~TRAP_FLAG;
	/* SYSCALL copies the flags. */
	if (stub->signal == SIGSYS)
		registers(stub)[REG_R11] &= ~TRAP_FLAG;
	return stub->signal == SIGTRAP;
}

/* Returns whether the thread has entered the kernel, or is to rest. */
static int examine(struct mm_id *mm, struct stub_data *stub)
{
	static unsigned long states[MOST_STEPS];
	unsigned long lowest = ~0UL;

	for (int n = 0; n < MOST_STEPS; n++) {
		unsigned long hash = 0;
		int period = n / 3;

		for (int r = 0; r <= REG_RIP; r++)
			hash = (hash ^ hash >> 29 ^ registers(stub)[r]) * 0x9e3779b97f4a7c15UL;
		states[n] = hash;
		if (n % 3 == 0 && !memcmp(states, states + period, 2 * period * sizeof(hash)))
			for (int i = 0; i < period; i++)
				lowest = states[i] < lowest ? states[i] : lowest;
		if (hash == lowest) {
			stub->signal = SIGALRM;
			return 1;
		}
		if (!step(mm, stub))
			return 1;
	}
	return 0;
}

/* Adds a line to the kernel's log on the host. workloads/cluster/src/simulation/spin.rs reads it. */
static void report(const char *event)
{
	const char *words[] = { "thread ", event, " ", "node", " ", "program", "\n" };
	struct iovec line[7];

	ordeal_name_thread(&words[3], &words[5]);
	for (int i = 0; i < 7; i++)
		line[i] = (struct iovec){ (void *)words[i], strlen(words[i]) };
	syscall(SYS_writev, 2, line, 7);
}

/* Runs the current thread until it enters the kernel. Its signal is SIGALRM if it spins. */
void ordeal_run_thread(struct mm_id *mm)
{
	struct stub_data *stub = (void *)mm->stack;

	ordeal_publish_clock(mm->stack);
	for (limit_ms = FIRST_LIMIT_MS;; limit_ms *= 8) {
		wait_stub_done_seccomp(mm, 0, 0);
		if (stub->signal != SIGALRM)
			break;
		/* The descriptors have been sent. */
		mm->syscall_fd_num = 0;
		if (examine(mm, stub))
			break;
		report("computes");
	}
	if (stub->signal == SIGALRM)
		report("spins");
	else if (limit_ms > FIRST_LIMIT_MS)
		report("continues");
}
