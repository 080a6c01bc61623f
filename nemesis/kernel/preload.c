// SPDX-License-Identifier: GPL-2.0 OR MIT
/* Loaded into the guest's programs. std::random_device uses RDRAND, which the kernel cannot trap. */

#include <sys/syscall.h>

unsigned int next_value(void) asm("_ZNSt13random_device9_M_getvalEv");

unsigned int next_value(void)
{
	unsigned int value = 0;
	long call = SYS_getrandom;

	asm volatile("syscall" : "+a" (call) : "D" (&value), "S" (sizeof(value)), "d" (0) : "rcx", "r11", "memory");
	return value;
}
