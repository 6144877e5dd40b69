/* The machine has the job's cores and memory, and always the same kernel and caches. */
#include "shim.h"

#include <sys/sysinfo.h>
#include <sys/utsname.h>

EXPORT int get_nprocs(void) {
    return settings()->cores;
}

EXPORT int sched_getaffinity(pid_t process, size_t size, cpu_set_t *cores) {
    if (size * 8 < (size_t)get_nprocs())
        return with_errno(-EINVAL);
    if (!cores)
        return with_errno(-EFAULT);
    memset(cores, 0, size);
    for (int core = 0; core < get_nprocs(); core++)
        CPU_SET_S(core, size, cores);
    return 0;
}

EXPORT int pthread_getaffinity_np(pthread_t thread, size_t size, cpu_set_t *cores) {
    return sched_getaffinity(0, size, cores) ? errno : 0;
}

/* The numbers of the cores are made up, so all jobs would crowd onto the first real ones. */
EXPORT int sched_setaffinity(pid_t process, size_t size, const cpu_set_t *cores) {
    return 0;
}

EXPORT int pthread_setaffinity_np(pthread_t thread, size_t size, const cpu_set_t *cores) {
    return 0;
}

EXPORT int sched_getcpu(void) {
    return 0;
}

EXPORT int getloadavg(double *loads, int count) {
    for (int index = 0; index < count; index++)
        loads[index] = 0;
    return count;
}

EXPORT int sysinfo(struct sysinfo *info) {
    if (!info)
        return with_errno(-EFAULT);
    *info = (struct sysinfo){.totalram = settings()->memory_bytes, .freeram = settings()->memory_bytes, .mem_unit = 1};
    return 0;
}

EXPORT int uname(struct utsname *names) {
    if (!names)
        return with_errno(-EFAULT);
    *names = (struct utsname){"Linux", "job", "5.14.0", "#1 SMP", "x86_64", "(none)"};
    return 0;
}

/* The caches are those of processor.c, for containers, whose glibc sees the real processor. */
EXPORT long sysconf(int name) {
    switch (name) {
    case _SC_NPROCESSORS_ONLN:
    case _SC_NPROCESSORS_CONF:
        return get_nprocs();
    case _SC_LEVEL1_DCACHE_SIZE:
        return 32 << 10;
    case _SC_LEVEL2_CACHE_SIZE:
        return 256 << 10;
    case _SC_LEVEL3_CACHE_SIZE:
        return 8 << 20;
    }
    return NEXT(sysconf)(name);
}

ON_LOAD void begin(void) {
    redirect("get_nprocs", get_nprocs);
    redirect("get_nprocs_conf", get_nprocs);
    redirect("sysinfo", sysinfo);
}
