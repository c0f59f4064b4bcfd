// Preloaded into a server, drops the packets of chosen TCP connections in the kernel, as a firewall does. Nothing is
// reset, so both ends see only silence. It changes no network setting: the rules are filters on the server's sockets.
//
// CUT_LINKS_FILE holds a `struct rules`, which the test changes while the server runs. Each member marks the
// connections that it dials with a TTL of its own, because all members have the same address.
#define _DEFAULT_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <netinet/in.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { RULES_MAX = 16, TTL_OFFSET = 8, POLL_MICROSECONDS = 20000, REPEATS = 10 };

static volatile struct rules {
    uint16_t version, applied_version, own_ttl;
    // Each list ends at its first 0.
    uint16_t dropped_ttls[RULES_MAX], dropped_source_ports[RULES_MAX];
} *rules;

static int option(int socket, int name) {
    int value;
    return getsockopt(socket, SOL_SOCKET, name, &value, &(socklen_t){sizeof value}) == 0 ? value : -1;
}

static struct sock_filter *drop_any_of(volatile const uint16_t *values, struct sock_filter *next) {
    for (int i = 0; i < RULES_MAX && values[i]; i++) {
        *next++ = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, values[i], 0, 1);
        *next++ = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, 0);
    }
    return next;
}

static void filter(int socket) {
    if (!rules->version || option(socket, SO_DOMAIN) != AF_INET || option(socket, SO_PROTOCOL) != IPPROTO_TCP) return;
    struct sock_filter code[4 * RULES_MAX + 3], *next = code;
    *next++ = (struct sock_filter)BPF_STMT(BPF_LD | BPF_B | BPF_ABS, SKF_NET_OFF + TTL_OFFSET);
    next = drop_any_of(rules->dropped_ttls, next);
    *next++ = (struct sock_filter)BPF_STMT(BPF_LD | BPF_H | BPF_ABS, 0);
    next = drop_any_of(rules->dropped_source_ports, next);
    *next++ = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, UINT32_MAX);
    struct sock_fprog program = {(unsigned short)(next - code), code};
    // The server may have closed the socket meanwhile.
    if (setsockopt(socket, SOL_SOCKET, SO_ATTACH_FILTER, &program, sizeof program) && errno != EBADF && errno != ENOTSOCK) {
        perror("cutlinks: cannot attach a socket filter");
        abort();
    }
}

static void filter_all(void) {
    DIR *files = opendir("/proc/self/fd");
    if (!files) abort();
    for (struct dirent *file; (file = readdir(files));) filter(atoi(file->d_name));
    closedir(files);
}

// A connection inherits the listener's filter, and may not have been accepted yet. So each change is applied several times.
static void *follow_rules(void *unused) {
    for (int repeats = 0;; usleep(POLL_MICROSECONDS)) {
        uint16_t version = rules->version;
        if (version != rules->applied_version) repeats = REPEATS;
        if (repeats == 0) continue;
        repeats--;
        filter_all();
        rules->applied_version = version;
    }
    return unused;
}

__attribute__((constructor)) static void start(void) {
    int file = open(getenv("CUT_LINKS_FILE"), O_RDWR);
    void *mapped = mmap(NULL, sizeof *rules, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) abort();
    close(file);
    rules = mapped;
    // The thread must not take the signals that the server waits for.
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    if (pthread_create(&(pthread_t){0}, NULL, follow_rules, NULL)) abort();
    pthread_sigmask(SIG_SETMASK, &before, NULL);
}

int listen(int socket, int backlog) {
    filter(socket);
    return (int)syscall(SYS_listen, socket, backlog);
}

int connect(int socket, const struct sockaddr *address, socklen_t length) {
    if (address->sa_family == AF_INET) setsockopt(socket, IPPROTO_IP, IP_TTL, &(int){rules->own_ttl}, sizeof(int));
    filter(socket);
    return (int)syscall(SYS_connect, socket, address, length);
}
