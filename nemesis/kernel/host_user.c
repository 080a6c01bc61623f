// SPDX-License-Identifier: GPL-2.0
/*
 * Hides the host's entropy, name, memory layout and file identities from the guest.
 * Most functions here replace those of the C library, and so need no hook.
 */

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/utsname.h>
#include <unistd.h>
#include <ordeal.h>

/* Receives the path of each host file that the guest looks at. That of a folder that it lists ends with "/.". */
#define INPUTS_FD 100

struct ordeal_control ordeal_control;

static void __attribute__((constructor)) start(void)
{
	static const char usage[] = "This is Ordeal's guest kernel. Start it with `workloads run --simulate`.\n";

	/* Keeps the real heap empty; see sbrk(). */
	mallopt(M_MMAP_THRESHOLD, 0);
	if (pread(0, &ordeal_control, sizeof(ordeal_control), 0) != sizeof(ordeal_control))
		_exit(write(2, usage, sizeof(usage) - 1) < 0 ? 255 : 254);
}

/* The guest's memory begins after the heap, whose address is random where a container forbids turning that off. */
void *sbrk(intptr_t increment)
{
	extern char _end[];

	return _end;
}

/* Unlike a temporary file, this works where /dev/shm is small or forbids execution. */
int ordeal_memory_file(void)
{
	return memfd_create("guest", MFD_CLOEXEC);
}

ssize_t getrandom(void *buffer, size_t length, unsigned int flags)
{
	unsigned long seeds[] = { ordeal_control.seed, ordeal_control.timing_seed };

	for (size_t i = 0; i < length; i++)
		((char *)buffer)[i] = ((char *)seeds)[i % sizeof(seeds)];
	return length;
}

int uname(struct utsname *name)
{
	*name = (struct utsname){ .sysname = "Linux", .machine = "x86_64" };
	return 0;
}

static unsigned long hash_of(const char *text)
{
	unsigned long hash = 0xcbf29ce484222325;

	while (*text)
		hash = (hash ^ *text++) * 0x100000001b3;
	return hash;
}

static void report_input(const char *path, const char *end)
{
	static unsigned long reported[4096];
	struct iovec line[] = { { (void *)path, strlen(path) }, { (void *)end, strlen(end) } };
	unsigned long hash = hash_of(path) + hash_of(end);

	if (reported[hash % 4096] != hash && writev(INPUTS_FD, line, 2) > 0)
		reported[hash % 4096] = hash;
}

/*
 * For hostfs. The launcher passes files and folders as descriptors, and /proc/self/fd/N appears as the file itself, so
 * that the guest never learns its path. Every file belongs to root, and its inode number follows from its path.
 */
int statx(int folder, const char *path, int flags, unsigned int mask, struct statx *status)
{
	static const char passed[] = "proc/self/fd/";
	const char *name = path + strspn(path, "/"), *below = NULL;

	if (!strncmp(name, passed, strlen(passed)))
		below = strchrnul(name + strlen(passed), '/');
	if (!strcmp(name, "proc/self") || (below && !*below))
		flags &= ~AT_SYMLINK_NOFOLLOW;
	/*
	 * Hides the host's settings from init, whose allocator reads them before it can mount the guest's. Also hides the
	 * cache that a normal run leaves beside the system file: Python makes other calls if that is there.
	 */
	if (!strncmp(name, "sys/", 4) || !strcmp(name, "proc/sys") || (below && !strcmp(below, "/__pycache__"))) {
		errno = ENOENT;
		return -1;
	}
	if (syscall(SYS_statx, folder, path, flags, mask, status))
		return -1;
	status->stx_ino = hash_of(name) >> 1;
	status->stx_uid = status->stx_gid = status->stx_dev_major = status->stx_dev_minor = 0;
	status->stx_atime = status->stx_ctime = status->stx_mtime;
	status->stx_mask &= ~STATX_BTIME;
	if (S_ISREG(status->stx_mode) || S_ISDIR(status->stx_mode) || S_ISLNK(status->stx_mode))
		report_input(name, "\n");
	return 0;
}

DIR *opendir(const char *path)
{
	int folder = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	if (folder < 0)
		return NULL;
	/* The kernel's own folders have relative paths. */
	if (*path == '/')
		report_input(path, "/.\n");
	return fdopendir(folder);
}
