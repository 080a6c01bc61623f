/* SPDX-License-Identifier: GPL-2.0 */
/* The functions that hooks.patch calls, and what guest.c and host_user.c share. */
#ifndef ORDEAL_H
#define ORDEAL_H

struct mm_id;
struct uml_pt_regs;

/* Hidden from the guest, so that a run is the same up to these instants. Times are on the run's clock. */
struct ordeal_control {
	unsigned long seed, timing_seed;
	/* From branch_ns on, stalls follow branch_seed, and the runner ends the load at branch_until_ns. */
	unsigned long branch_ns, branch_seed, branch_until_ns;
	unsigned long stop_ns;
};

extern struct ordeal_control ordeal_control;

/* The vDSO's clock, at the end of the stub's first data page. The last word of the vDSO points to it. */
struct ordeal_clock {
	/* CLOCK_REALTIME and CLOCK_MONOTONIC */
	unsigned long ns[2];
	unsigned long readings_left;
};

#define ORDEAL_CLOCK_OFFSET (4096 - sizeof(struct ordeal_clock))

/* Returns 0 if the caller must make a system call. That takes time, so a loop on the clock ends. */
static inline __attribute__((always_inline)) unsigned long ordeal_vdso_ns(unsigned int id)
{
	struct ordeal_clock *clock;
	unsigned long here;

	asm("lea 0(%%rip), %0" : "=r" (here));
	clock = *(struct ordeal_clock **)((here | 4095) - 7);
	if (id > 1 || !clock->readings_left)
		return 0;
	clock->readings_left--;
	return clock->ns[id];
}

int ordeal_syscall(struct uml_pt_regs *regs);
int ordeal_emulate_tsc(struct uml_pt_regs *regs);
void ordeal_link_clock(void *vdso);
void ordeal_publish_clock(unsigned long stub_data);
void ordeal_name_thread(const char **node, const char **program);
void ordeal_rest(void);

int ordeal_memory_file(void);
long ordeal_wait_for_stub(struct mm_id *mm, int is_internal);
void ordeal_run_thread(struct mm_id *mm);

#endif
