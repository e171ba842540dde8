/* Preloaded into a node. Reads, writes and renames under a directory named bad-disk hang for as long as
 * the file hang-reads, hang-writes or hang-renames exists in the working directory. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define REAL(name) ((typeof(&name))dlsym(RTLD_NEXT, #name))

static void hang(int fd, const char *flag) {
    char link[64], path[4096] = {};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/bad-disk/"))
        while (access(flag, F_OK) == 0) usleep(20000);
}

ssize_t pwrite64(int fd, const void *bytes, size_t size, off64_t position) {
    hang(fd, "hang-writes");
    return REAL(pwrite64)(fd, bytes, size, position);
}

ssize_t pread64(int fd, void *bytes, size_t size, off64_t position) {
    hang(fd, "hang-reads");
    return REAL(pread64)(fd, bytes, size, position);
}

int rename(const char *from, const char *to) {
    while (strstr(from, "bad-disk/") && access("hang-renames", F_OK) == 0) usleep(20000);
    return REAL(rename)(from, to);
}
