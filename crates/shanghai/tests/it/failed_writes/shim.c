// Preloaded into a process, this fails one call on a file of its storage engine with EIO. All others succeed.
//
// FAIL_CALL    write, sync or rename
// FAIL_PATH    only calls on paths that contain this are counted
// FAIL_SPARES  the calls of the thread with this name are not counted
// FAIL_AT      the number of the call that fails, from 1

#define _GNU_SOURCE
#include <errno.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <fcntl.h>
#include <unistd.h>

static atomic_long calls;

static int fails_on_path(const char *call, const char *path) {
    char thread[16];
    prctl(PR_GET_NAME, thread);
    if (strcmp(call, getenv("FAIL_CALL")) || !strstr(path, "/engine") || !strstr(path, getenv("FAIL_PATH")) ||
        !strcmp(thread, getenv("FAIL_SPARES")) || ++calls != atol(getenv("FAIL_AT")))
        return 0;
    char line[PATH_MAX + 64];
    syscall(SYS_write, 2, line, snprintf(line, sizeof line, "injected a failed %s: %s\n", call, path));
    errno = EIO;
    return 1;
}

static int fails(const char *call, int fd) {
    char link[32], path[PATH_MAX] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    return readlink(link, path, sizeof path - 1) > 0 && fails_on_path(call, path);
}

ssize_t write(int fd, const void *bytes, size_t count) {
    return fails("write", fd) ? -1 : syscall(SYS_write, fd, bytes, count);
}

ssize_t pwrite(int fd, const void *bytes, size_t count, off_t at) {
    return fails("write", fd) ? -1 : syscall(SYS_pwrite64, fd, bytes, count, at);
}

ssize_t pwrite64(int fd, const void *bytes, size_t count, off64_t at) { return pwrite(fd, bytes, count, at); }

int fsync(int fd) { return fails("sync", fd) ? -1 : syscall(SYS_fsync, fd); }

int fdatasync(int fd) { return fails("sync", fd) ? -1 : syscall(SYS_fdatasync, fd); }

int rename(const char *from, const char *to) {
    return fails_on_path("rename", to) ? -1 : syscall(SYS_renameat2, AT_FDCWD, from, AT_FDCWD, to, 0);
}

// The other threads get time to acknowledge whatever they can between the failure and the end.
void _exit(int status) {
    usleep(50000);
    for (;;) syscall(SYS_exit_group, status);
}
