// Preloaded into a server, makes its disk look full or hang, by the byte in the file SICK_DISK_FILE,
// which the test changes while the server runs:
//
//   'f'  statvfs reports no free space. Writes still succeed, as they do on the server's reserve
//   'l'  statvfs reports 256 KiB, the least that raises no alarm with a reserve of 1 MiB
//   'h'  fsync and fdatasync wait
//   'c'  they wait only in RocksDB's compaction threads
//
// Each sync also takes the milliseconds in the native 32-bit integer at offset 4.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

static int (*real_statvfs)(const char *, struct statvfs *);
static volatile const char *state;

__attribute__((constructor)) static void start(void) {
    int file = open(getenv("SICK_DISK_FILE"), O_RDONLY);
    void *mapped = mmap(NULL, 8, PROT_READ, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) abort();
    close(file);
    state = mapped;
    real_statvfs = dlsym(RTLD_NEXT, "statvfs");
}

int statvfs(const char *path, struct statvfs *status) {
    int result = real_statvfs(path, status);
    if (result == 0 && *state == 'f') status->f_bavail = status->f_bfree = 0;
    if (result == 0 && *state == 'l') status->f_bavail = status->f_bfree = (256 << 10) / status->f_frsize;
    return result;
}

static int is_compaction(void) {
    char name[16];
    return prctl(PR_GET_NAME, name) == 0 && strstr(name, "rocksdb:low");
}

static int synced(long call, int file) {
    while (*state == 'h' || (*state == 'c' && is_compaction())) usleep(20000);
    volatile const uint32_t *delay = (volatile const uint32_t *)(state + 4);
    for (uint32_t waited = 0; waited < *delay; waited += 10) usleep(10000);
    return (int)syscall(call, file);
}

int fsync(int file) { return synced(SYS_fsync, file); }
int fdatasync(int file) { return synced(SYS_fdatasync, file); }
