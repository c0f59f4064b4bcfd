// Keeps libdispatch, on which Swift's tasks run, from ending a process that has no free file descriptor.
//
// While tasks wait for a thread, libdispatch opens /proc/TID/stat for each worker once a second, and traps if
// open(2) returns -1 (`_dispatch_workq_count_runnable_workers` in src/event/workqueue.c). It tolerates a failed
// read. So that one failure is reported as -2, which read(2) and close(2) reject. The worker then counts as
// blocked, and libdispatch may start another, up to its own limit.
#define _GNU_SOURCE
#undef _FORTIFY_SOURCE
#undef _FILE_OFFSET_BITS

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdarg.h>

__attribute__((visibility("default"))) int open(const char *path, int flags, ...) {
    mode_t mode = 0;
    if ((flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE) {
        va_list arguments;
        va_start(arguments, flags);
        mode = va_arg(arguments, mode_t);
        va_end(arguments);
    }
    int descriptor = openat(AT_FDCWD, path, flags, mode);
    if (descriptor != -1 || (errno != EMFILE && errno != ENFILE)) return descriptor;
    int cause = errno;
    int is_monitor = flags == (O_RDONLY | O_NONBLOCK) && fnmatch("/proc/[0-9]*/stat", path, FNM_PATHNAME) == 0;
    errno = cause;
    return is_monitor ? -2 : -1;
}
