// The library that hanging_disk.rs preloads. A rule is the symbolic link $HANGING_DISK/CALL.PID, whose target is a part of a path.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static int is_chosen(const char *call, int fd) {
    const char *dir = getenv("HANGING_DISK");
    char name[PATH_MAX], part[PATH_MAX] = "", path[PATH_MAX] = "";
    if (!dir) return 0;
    snprintf(name, sizeof name, "%s/%s.%d", dir, call, getpid());
    if (readlink(name, part, sizeof part - 1) < 0) return 0;
    snprintf(name, sizeof name, "/proc/self/fd/%d", fd);
    return readlink(name, path, sizeof path - 1) >= 0 && strstr(path, part);
}

static void hang_if_chosen(const char *call, int fd) {
    char name[PATH_MAX];
    if (!is_chosen(call, fd)) return;
    snprintf(name, sizeof name, "%s/hung", getenv("HANGING_DISK"));
    close(creat(name, 0600));
    for (;;) pause();
}

ssize_t pread64(int fd, void *buffer, size_t bytes, off64_t position) {
    hang_if_chosen("Read", fd);
    return syscall(SYS_pread64, fd, buffer, bytes, position);
}

// The pages of a chosen file are not in memory.
ssize_t preadv2(int fd, const struct iovec *parts, int count, off_t position, int flags) {
    if (flags & RWF_NOWAIT && is_chosen("Read", fd)) {
        errno = EAGAIN;
        return -1;
    }
    hang_if_chosen("Read", fd);
    return syscall(SYS_preadv2, fd, parts, count, position, 0L, flags);
}

ssize_t write(int fd, const void *buffer, size_t bytes) {
    hang_if_chosen("Write", fd);
    return syscall(SYS_write, fd, buffer, bytes);
}

int fsync(int fd) {
    hang_if_chosen("Sync", fd);
    return syscall(SYS_fsync, fd);
}

int fdatasync(int fd) {
    hang_if_chosen("Sync", fd);
    return syscall(SYS_fdatasync, fd);
}

// RocketMQ flushes mapped files. A mapping has no descriptor, so the log file stands for it, which a rule for all files matches.
int msync(void *address, size_t bytes, int flags) {
    hang_if_chosen("Sync", STDOUT_FILENO);
    return syscall(SYS_msync, address, bytes, flags);
}
