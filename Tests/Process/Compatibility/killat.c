// Kills the process with SIGKILL just before its KILL_AT_COUNT-th fsync, fdatasync, link or unlink of a path that
// contains KILL_AT_PATH.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void reach(const char *path) {
    static atomic_int seen;
    if (strstr(path, getenv("KILL_AT_PATH")) && ++seen == atoi(getenv("KILL_AT_COUNT"))) {
        fprintf(stderr, "killed at %s\n", path);
        kill(getpid(), SIGKILL);
        pause();
    }
}

static int sync_file(const char *call, int file) {
    char link[64], path[4096] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (readlink(link, path, sizeof path - 1) > 0) reach(path);
    return ((int (*)(int))dlsym(RTLD_NEXT, call))(file);
}

int fsync(int file) { return sync_file("fsync", file); }
int fdatasync(int file) { return sync_file("fdatasync", file); }

int link(const char *from, const char *to) {
    reach(to);
    return ((int (*)(const char *, const char *))dlsym(RTLD_NEXT, "link"))(from, to);
}

int unlink(const char *path) {
    reach(path);
    return ((int (*)(const char *))dlsym(RTLD_NEXT, "unlink"))(path);
}
