/* A preloaded library that counts the allocations of each thread in the sparse file COUNTERS, which the test creates. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

void *__libc_malloc(size_t size);
void *__libc_calloc(size_t number, size_t size);
void *__libc_realloc(void *old, size_t size);
void *__libc_memalign(size_t alignment, size_t size);

/* Indexed by thread id. */
static struct { uint64_t allocations, bytes; } *counters;
static __thread pid_t thread __attribute__((tls_model("initial-exec")));

__attribute__((constructor)) static void map_counters(void) {
    int file = open(COUNTERS, O_RDWR);
    counters = mmap(NULL, lseek(file, 0, SEEK_END), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (counters == MAP_FAILED) abort();
    close(file);
}

static void count(size_t size) {
    if (!counters) return;
    if (!thread) thread = gettid();
    counters[thread].allocations += 1;
    counters[thread].bytes += size;
}

void *malloc(size_t size) {
    count(size);
    return __libc_malloc(size);
}

void *calloc(size_t number, size_t size) {
    count(number * size);
    return __libc_calloc(number, size);
}

void *realloc(void *old, size_t size) {
    count(size);
    return __libc_realloc(old, size);
}

int posix_memalign(void **result, size_t alignment, size_t size) {
    count(size);
    *result = __libc_memalign(alignment, size);
    return *result ? 0 : ENOMEM;
}
