/* A preloaded library that resolves every name below .test to loopback, after LOOKUP_MS milliseconds. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <string.h>
#include <time.h>

typedef int lookup(const char *, const char *, const struct addrinfo *, struct addrinfo **);

int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints, struct addrinfo **result) {
    const char *domain = host ? strrchr(host, '.') : NULL;
    if (domain && strcmp(domain, ".test") == 0) {
        struct timespec left = {LOOKUP_MS / 1000, LOOKUP_MS % 1000 * 1000000L};
        while (nanosleep(&left, &left) != 0) {
        }
        host = "127.0.0.1";
    }
    return ((lookup *)dlsym(RTLD_NEXT, "getaddrinfo"))(host, service, hints, result);
}
