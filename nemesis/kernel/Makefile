# SPDX-License-Identifier: GPL-2.0
# For the kernel's build system. Run ./build.
obj-y := guest.o host_user.o spin_user.o
subdir-ccflags-y := -Werror
CFLAGS_host_user.o := -Werror
CFLAGS_spin_user.o := -Werror

$(obj)/guest.o: $(obj)/preload.so
$(obj)/preload.so: $(src)/preload.c
	$(CC) -Wall -Werror -Os -fPIC -fno-stack-protector -shared -nostdlib -s -o $@ $<

include $(srctree)/arch/um/scripts/Makefile.rules
