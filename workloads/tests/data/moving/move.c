/* Before `main`, moves the program's code to anonymous memory, as servers do to get huge pages, and loads a library. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

extern char _init, etext;

__attribute__((constructor)) static void move_code(void) {
    char *text = (char *)((long)&_init & ~4095L);
    long size = (&etext - text + 4095) & ~4095L;
    char *copy = memcpy(mmap(0, size, PROT_READ | PROT_WRITE, MEMORY | MAP_ANONYMOUS, -1, 0), text, size);
    if (mprotect(copy, size, PROT_READ | PROT_EXEC)) abort();
    if (mremap(copy, size, size, MREMAP_MAYMOVE | MREMAP_FIXED, text) != text) abort();
    dlopen("libm.so.6", RTLD_NOW);
}
