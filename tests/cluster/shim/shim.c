/* Preloaded into nodes. Files in the directory SHIM_DIR control it while they run:
 *   sync-ms       delay of every sync of a metadata directory
 *   quota-node    the node whose appends to partitions of the topic t exceed a disk quota
 *   slow-node     the node on which those appends take 0.4 s
 *   resolver      0: names under .test resolve to 127.0.0.1; 1: they fail; 2: they hang
 *   one-loopback  1: as on macOS, 127.0.0.1 is the only loopback address
 *   windows-drive 1: as under WSL2, a directory that holds an open file cannot be renamed (`refused-renames` counts them)
 * It appends a line to `lookups` for each name, and to `user-timeouts` for each TCP_USER_TIMEOUT.
 * No name reaches the system's resolver. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define REAL(name) ((typeof(&name))dlsym(RTLD_NEXT, #name))

static int setting(const char *path) {
    int value = 0;
    FILE *file = fopen(path, "re");
    if (file) {
        if (fscanf(file, "%d", &value) != 1) value = 0;
        fclose(file);
    }
    return value;
}

static void record(const char *path, int value) {
    FILE *file = fopen(path, "ae");
    if (file) {
        fprintf(file, "%d\n", value);
        fclose(file);
    }
}

static void delay(int fd) {
    char link[64], path[4096] = {};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/meta/"))
        usleep(1000 * setting(SHIM_DIR "/sync-ms"));
}

int fsync(int fd) {
    delay(fd);
    return REAL(fsync)(fd);
}

int fdatasync(int fd) {
    delay(fd);
    return REAL(fdatasync)(fd);
}

static bool is_of_node(const char *path, const char *control) {
    char folder[64];
    snprintf(folder, sizeof folder, "/node-%d/logs/t-", setting(control));
    return strstr(path, folder) != nullptr;
}

ssize_t pwrite64(int fd, const void *bytes, size_t size, off64_t position) {
    char link[64], path[4096] = {};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/logs/t-") && strstr(path, ".log")) {
        if (is_of_node(path, SHIM_DIR "/slow-node")) usleep(400000);
        if (is_of_node(path, SHIM_DIR "/quota-node")) {
            errno = EDQUOT;
            return -1;
        }
    }
    return REAL(pwrite64)(fd, bytes, size, position);
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                struct addrinfo **found) {
    int mode;
    record(SHIM_DIR "/lookups", getpid());
    while ((mode = setting(SHIM_DIR "/resolver")) == 2) usleep(50000);
    if (mode == 1) return EAI_AGAIN;
    if (!name || !strstr(name, ".test")) return EAI_NONAME;
    return REAL(getaddrinfo)("127.0.0.1", service, hints, found);
}

int setsockopt(int fd, int level, int option, const void *value, socklen_t size) {
    if (level == IPPROTO_TCP && option == TCP_USER_TIMEOUT && *(const int *)value != 0)
        record(SHIM_DIR "/user-timeouts", *(const int *)value);
    return REAL(setsockopt)(fd, level, option, value, size);
}

int bind(int fd, const struct sockaddr *address, socklen_t size) {
    if (address->sa_family == AF_INET && setting(SHIM_DIR "/one-loopback")) {
        in_addr_t host = ntohl(((const struct sockaddr_in *)address)->sin_addr.s_addr);
        if (host != INADDR_LOOPBACK && host != INADDR_ANY) {
            errno = EADDRNOTAVAIL;
            return -1;
        }
    }
    return REAL(bind)(fd, address, size);
}

static bool holds_open_file(const char *directory) {
    char link[64], path[4096];
    size_t length = strlen(directory);
    for (int fd = 0; fd < 1024; fd++) {
        snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
        ssize_t size = readlink(link, path, sizeof path);
        if (size > (ssize_t)length && !strncmp(path, directory, length) && path[length] == '/') return true;
    }
    return false;
}

int rename(const char *from, const char *to) {
    if (setting(SHIM_DIR "/windows-drive") && holds_open_file(from)) {
        record(SHIM_DIR "/refused-renames", getpid());
        errno = EACCES;
        return -1;
    }
    return REAL(rename)(from, to);
}
