// Preloaded into a server, shifts its wall clock by the milliseconds in the file CLOCK_SHIFT_FILE:
// one native 64-bit integer, which the test changes while the server runs. Other clocks are untouched.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int (*real_clock_gettime)(clockid_t, struct timespec *);
static volatile const int64_t *shift;

__attribute__((constructor)) static void start(void) {
    int file = open(getenv("CLOCK_SHIFT_FILE"), O_RDONLY);
    void *mapped = mmap(NULL, sizeof *shift, PROT_READ, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) abort();
    close(file);
    shift = mapped;
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    // Other libraries' constructors may run before this one's.
    if (!real_clock_gettime) return (int)syscall(SYS_clock_gettime, clock, time);
    int result = real_clock_gettime(clock, time);
    if (result == 0 && clock == CLOCK_REALTIME) {
        int64_t milliseconds = time->tv_sec * 1000 + time->tv_nsec / 1000000 + *shift;
        *time = (struct timespec){milliseconds / 1000, milliseconds % 1000 * 1000000 + time->tv_nsec % 1000000};
    }
    return result;
}
