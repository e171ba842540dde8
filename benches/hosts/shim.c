/* Preloaded into nodes and clients. Files control it while they run:
 *   $SYNC_MS_FILE      the delay of every sync
 *   $NAMES_DIR/NAME    the address of the host NAME */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define REAL(name) ((typeof(&name))dlsym(RTLD_NEXT, #name))

static bool read_word(const char *path, char word[static 64]) {
    FILE *file = path ? fopen(path, "re") : nullptr;
    if (!file) return false;
    bool found = fscanf(file, "%63s", word) == 1;
    fclose(file);
    return found;
}

static void delay() {
    char ms[64];
    if (read_word(getenv("SYNC_MS_FILE"), ms)) usleep(1000 * atoi(ms));
}

int fsync(int fd) {
    delay();
    return REAL(fsync)(fd);
}

int fdatasync(int fd) {
    delay();
    return REAL(fdatasync)(fd);
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                struct addrinfo **found) {
    char path[4096], address[64];
    const char *directory = getenv("NAMES_DIR");
    if (name && directory) {
        snprintf(path, sizeof path, "%s/%s", directory, name);
        if (read_word(path, address)) name = address;
    }
    return REAL(getaddrinfo)(name, service, hints, found);
}
