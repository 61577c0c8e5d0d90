/* A preloaded library. Syncs below a directory DIR fail while the file DIR.failed exists, and take 300 ms while DIR.slow exists. */
#define _GNU_SOURCE
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int is_marked(int fd, const char *mark) {
    char link[32], path[PATH_MAX + 16] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, PATH_MAX);
    for (char *end = length > 0 ? path + length : NULL; end && end > path; end = strrchr(path, '/')) {
        strcpy(end, mark);
        if (access(path, F_OK) == 0) {
            return 1;
        }
    }
    return 0;
}

static int sync_with(long call, int fd) {
    if (is_marked(fd, ".failed")) {
        errno = EIO;
        return -1;
    }
    if (is_marked(fd, ".slow")) {
        usleep(300000);
    }
    return (int)syscall(call, fd);
}

int fsync(int fd) { return sync_with(SYS_fsync, fd); }

int fdatasync(int fd) { return sync_with(SYS_fdatasync, fd); }
