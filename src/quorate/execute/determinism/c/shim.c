/* The settings, the state of the job, and the tools of the other files. */
#include "shim.h"

#define SETTINGS "/dev/job/pins"

dev_t scratch_device;

long checked(long result) {
    static const char message[] = "the job's clock and random numbers cannot be set up\n";
    if (result < 0) {
        KERNEL(write, 2, message, sizeof message - 1);
        KERNEL(exit_group, 127);
    }
    return result;
}

static void *map_file(long file, long address, int rights, int flags, struct stat *status) {
    checked(KERNEL(fstat, file, status));
    address = checked(KERNEL(mmap, address, status->st_size, rights, flags, file));
    KERNEL(close, file);
    return (void *)address;
}

/* This and job() work on first use, because constructors of other libraries run before ours. */
const struct settings *settings(void) {
    static const struct settings *mapped;
    struct stat status;
    if (!mapped)
        mapped = map_file(KERNEL(openat, AT_FDCWD, SETTINGS, O_RDONLY), 0, PROT_READ, MAP_PRIVATE, &status);
    return mapped;
}

struct job *job(void) {
    static struct job *mapped;
    if (!mapped) {
        struct stat status;
        long file = KERNEL(openat, AT_FDCWD, SHARED_FOLDER "/.pins", O_RDWR | O_CREAT, 0600);
        checked(KERNEL(fallocate, file, 0, 0, sizeof *mapped)); /* or a full disk would end in SIGBUS */
        mapped = map_file(file, SHARED_STATE, WRITABLE, MAP_SHARED | MAP_FIXED, &status);
        scratch_device = status.st_dev;
    }
    return mapped;
}

long nameless_file(int flags) {
    char path[] = SHARED_FOLDER "/.pins-0000000";
    char *digit = path + sizeof path - 1;
    for (long thread = KERNEL(gettid, 0); thread; thread /= 10)
        *--digit += thread % 10;
    long file = KERNEL(openat, AT_FDCWD, path, O_RDWR | O_CREAT | O_EXCL | flags, 0700);
    KERNEL(unlinkat, AT_FDCWD, path);
    return file;
}

long with_errno(long result) {
    if (result >= 0 || result <= -PAGE)
        return result;
    errno = -result;
    return -1;
}

bool starts_with_any(const char *text, const char *const *beginnings) {
    for (; *beginnings; beginnings++)
        if (*text == **beginnings && !strncmp(text, *beginnings, strlen(*beginnings)))
            return true;
    return false;
}

/* Rust, C++ and allocators make some calls by number. */
static long pinned_syscall(long number, long a, long b, long c, long d, long e, long f) {
    switch (number) {
    case SYS_getrandom:
        return getrandom((void *)a, b, c);
    case SYS_clock_gettime:
        return read_clock(a, (void *)b, CALLER);
    case SYS_futex:
        return futex(a, b, c, (void *)d, e, f, CALLER);
    case SYS_open:
        return open_file(AT_FDCWD, (char *)a, b, c, CALLER);
    case SYS_statx:
        return pinned_statx(a, (char *)b, c, d, (void *)e);
    case SYS_sched_getaffinity:
        if (c && !sched_getaffinity(a, b, (void *)c))
            return MIN(b, (long)sizeof(cpu_set_t));
    }
    return with_errno(kernel(number, a, b, c, d, e, f));
}

ON_LOAD void begin(void) {
    settings();
    redirect("syscall", pinned_syscall);
}
