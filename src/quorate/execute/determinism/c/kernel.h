/* What the loader and the shim share: system calls without the C library, and the layout of memory. */
#pragma once
#define _GNU_SOURCE
/* glibc declares that some pointers are never null, and yet accepts null. The compiler must keep our checks. */
#define __attribute_nonnull__(parameters)
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <sys/syscall.h>

#define PAGE 4096L
#define HUGE_PAGE (2L << 20)
#define ANONYMOUS (MAP_PRIVATE | MAP_ANONYMOUS)
#define WRITABLE (PROT_READ | PROT_WRITE)
#define COUNT(array) (sizeof(array) / sizeof(*(array)))

/* Linux uses none of these addresses by itself. The loader is linked to lie just below the libraries. */
#define LIBRARIES 0x100000200000L
#define SHARED_STATE 0x160000000000L
#define STACK_TOP 0x170000000000L
#define HEAP 0x180000000000L
#define MAPPINGS 0x200000000000L

/* Returns the negative error number on failure. */
static inline long kernel(long number, long a, long b, long c, long d, long e, long f) {
    register long r10 __asm__("r10") = d;
    register long r8 __asm__("r8") = e;
    register long r9 __asm__("r9") = f;
    __asm__ volatile("syscall"
                     : "+a"(number)
                     : "D"(a), "S"(b), "d"(c), "r"(r10), "r"(r8), "r"(r9)
                     : "rcx", "r11", "memory");
    return number;
}
#define SIX(a, b, c, d, e, f, ...) (long)(a), (long)(b), (long)(c), (long)(d), (long)(e), (long)(f)
#define KERNEL(name, ...) kernel(SYS_##name, SIX(__VA_ARGS__, 0, 0, 0, 0, 0, 0))

/* processor.c */
extern struct sigaction own_sigill;
void answer_cpuid(void);
