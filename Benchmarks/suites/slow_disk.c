// Preloaded into a server, delays and counts each pread of a table file (*.sst). Reads do not wait for each other, as on a
// network disk. The kernel's readahead earns nothing: a sequential reader must ask for large pieces itself.
//
// The file SLOW_DISK_FILE holds `struct shared`, which slow_disk.py reads and changes while the server runs.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

static struct shared {
    _Atomic int64_t delay_ns, reads, bytes, in_flight, peak_in_flight;
} *shared;

__attribute__((constructor)) static void start(void) {
    const char *path = getenv("SLOW_DISK_FILE");
    int file = path ? open(path, O_RDWR) : -1;
    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (shared == MAP_FAILED) {
        perror("cannot map SLOW_DISK_FILE");
        _exit(1);
    }
    close(file);
}

static int is_table(int file) {
    char link[32], path[4096];
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    ssize_t length = readlink(link, path, sizeof path - 1);
    if (length < 0) return 0;
    path[length] = 0;
    const char *suffix = strrchr(path, '.');
    return suffix && (!strcmp(suffix, ".sst") || !strcmp(suffix, ".sst (deleted)"));
}

ssize_t pread(int file, void *buffer, size_t count, off_t offset) {
    if (!shared || !is_table(file)) return syscall(SYS_pread64, file, buffer, count, offset);
    int64_t delay = shared->delay_ns, now = ++shared->in_flight, peak = shared->peak_in_flight;
    while (now > peak && !atomic_compare_exchange_weak(&shared->peak_in_flight, &peak, now)) {}
    struct timespec left = {delay / 1000000000, delay % 1000000000};
    while (delay && nanosleep(&left, &left) && errno == EINTR) {}
    ssize_t result = syscall(SYS_pread64, file, buffer, count, offset);
    shared->in_flight--;
    shared->reads++;
    if (result > 0) shared->bytes += result;
    return result;
}

ssize_t pread64(int file, void *buffer, size_t count, off64_t offset) { return pread(file, buffer, count, offset); }

// Such a disk has nothing in the kernel's cache, so a read that may not wait fails.
ssize_t preadv2(int file, const struct iovec *buffers, int count, off_t offset, int flags) {
    if (!shared || !(flags & RWF_NOWAIT) || !is_table(file)) return syscall(SYS_preadv2, file, buffers, count, offset, 0, flags);
    errno = EAGAIN;
    return -1;
}

ssize_t preadv64v2(int file, const struct iovec *buffers, int count, off64_t offset, int flags) {
    return preadv2(file, buffers, count, offset, flags);
}
