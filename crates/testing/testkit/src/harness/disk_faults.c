/* Makes a node's disk fail while the node runs. faulty_disks.rs preloads it into billingd.
 *
 * DISK_FAULTS names a file with the state of the disk. It is read at each write and sync. Without the
 * file, or with the word "ok", the disk works.
 *   eio        syncs fail with EIO
 *   full       writes fail with ENOSPC
 *   slow MS    a sync takes MS milliseconds longer
 * DISK_FAULTS_IN names a folder. Only files below it are affected, so the node can still write its log
 * to standard error.
 * DISK_FAULTS_LOG names a file that gets a line for each slow sync: its duration in microseconds. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static int is_affected(int fd) {
    char link[64], path[4096];
    const char *folder = getenv("DISK_FAULTS_IN");
    if (!folder) return 0;
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(link, path, sizeof path - 1);
    size_t before = strlen(folder);
    if (length <= (ssize_t)before) return 0;
    return memcmp(path, folder, before) == 0 && path[before] == '/';
}

/* Reads the file DISK_FAULTS into `state`, which stays empty if there is none. */
static void read_state(char *state, size_t room) {
    state[0] = 0;
    const char *control = getenv("DISK_FAULTS");
    int fd = control ? open(control, O_RDONLY | O_CLOEXEC) : -1;
    if (fd < 0) return;
    ssize_t length = read(fd, state, room - 1);
    close(fd);
    state[length > 0 ? length : 0] = 0;
}

static int is_full(int fd) {
    char state[32];
    if (!is_affected(fd)) return 0;
    read_state(state, sizeof state);
    return strncmp(state, "full", 4) == 0;
}

typedef ssize_t (*write_fn)(int, const void *, size_t);
typedef ssize_t (*pwrite_fn)(int, const void *, size_t, off_t);

ssize_t write(int fd, const void *bytes, size_t length) {
    static write_fn real;
    if (!real) real = (write_fn)dlsym(RTLD_NEXT, "write");
    if (is_full(fd)) {
        errno = ENOSPC;
        return -1;
    }
    return real(fd, bytes, length);
}

static ssize_t write_at(const char *name, int fd, const void *bytes, size_t length, off_t at) {
    pwrite_fn real = (pwrite_fn)dlsym(RTLD_NEXT, name);
    if (is_full(fd)) {
        errno = ENOSPC;
        return -1;
    }
    return real(fd, bytes, length, at);
}

ssize_t pwrite(int fd, const void *bytes, size_t length, off_t at) { return write_at("pwrite", fd, bytes, length, at); }
ssize_t pwrite64(int fd, const void *bytes, size_t length, off_t at) { return write_at("pwrite64", fd, bytes, length, at); }

static long now_us(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static void log_duration(long us) {
    const char *log = getenv("DISK_FAULTS_LOG");
    int fd = log ? open(log, O_WRONLY | O_APPEND | O_CLOEXEC) : -1;
    if (fd < 0) return;
    dprintf(fd, "%ld\n", us);
    close(fd);
}

static int sync_as(const char *name, int fd) {
    int (*real)(int) = (int (*)(int))dlsym(RTLD_NEXT, name);
    char state[32];
    long ms;
    if (!is_affected(fd)) return real(fd);
    read_state(state, sizeof state);
    if (strncmp(state, "eio", 3) == 0) {
        errno = EIO;
        return -1;
    }
    if (sscanf(state, "slow %ld", &ms) != 1) return real(fd);
    long began = now_us();
    struct timespec delay = {ms / 1000, ms % 1000 * 1000000};
    nanosleep(&delay, NULL);
    int result = real(fd);
    if (result == 0) log_duration(now_us() - began);
    return result;
}

int fsync(int fd) { return sync_as("fsync", fd); }
int fdatasync(int fd) { return sync_as("fdatasync", fd); }
