// A mock getaddrinfo(3) for LD_PRELOAD. It sends no DNS queries.
//
//   IP addresses   resolve at once
//   slow-*.test    resolves to 127.0.0.1 after LOOKUP_MILLISECONDS
//   hang-*.test    never returns
//   other names    do not exist
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

typedef int lookup(const char *, const char *, const struct addrinfo *, struct addrinfo **);

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                struct addrinfo **result) {
    while (name && strncmp(name, "hang-", 5) == 0) pause();
    if (name && strncmp(name, "slow-", 5) == 0) {
        const char *setting = getenv("LOOKUP_MILLISECONDS");
        long milliseconds = setting ? atol(setting) : 0;
        struct timespec left = {milliseconds / 1000, milliseconds % 1000 * 1000000};
        while (nanosleep(&left, &left) != 0) continue;
        name = "127.0.0.1";
    }
    struct addrinfo numeric = {0};
    if (hints) numeric = *hints;
    numeric.ai_flags |= AI_NUMERICHOST;
    return ((lookup *)dlsym(RTLD_NEXT, "getaddrinfo"))(name, service, &numeric, result);
}
