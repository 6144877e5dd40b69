/* Python functions for the starter, which runs each call of a chunk in a fork of one template. The template's loop is
   in C: so its heap is the same for every call, and it writes to few pages that a fork has to copy. */
#include "shim.h"

#include <poll.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/time.h>
#include <sys/wait.h>

#define ORPHANS_WAIT_MS 5000
#define BIT(signal) (1UL << ((signal) - 1))
#define METH_VARARGS 1

WEAK int PyArg_ParseTuple(object *, const char *, ...);
WEAK object *Py_BuildValue(const char *, ...);
WEAK int PyModule_AddFunctions(object *, struct method *);
WEAK object *PyBytes_FromStringAndSize(const char *, ssize_t);
WEAK char *PyBytes_AsString(object *);

/* As chunk.py writes and reads them. A limit of 0 is none. */
struct order {
    struct key key;
    int64_t processor_ms, run_ms;
};
struct report {
    uint16_t status;
    bool is_late, has_orphans;
};

/* Waits for `child`, or with 0 for all descendants. False if the time is up first. */
static bool reap(pid_t child, int64_t limit_ms, int *status) {
    int64_t deadline_ns = limit_ms ? real_ns(CLOCK_MONOTONIC) + limit_ms * MILLISECOND : 0;
    for (;;) {
        long ended = KERNEL(wait4, -1, status, limit_ms ? WNOHANG : 0);
        if (ended == (child ?: -ECHILD))
            return true;
        if (ended)
            continue;
        int64_t left_ns = deadline_ns - real_ns(CLOCK_MONOTONIC);
        if (left_ns <= 0)
            return false;
        struct timespec left = from_ns(left_ns);
        KERNEL(rt_sigtimedwait, &(uint64_t){BIT(SIGCHLD)}, NULL, &left, sizeof(uint64_t));
    }
}

static struct report watch(pid_t child, int64_t run_ms) {
    int status = 0;
    if (!reap(child, run_ms, &status))
        return (struct report){.is_late = true, .has_orphans = true};
    return (struct report){.status = status, .has_orphans = !reap(0, status ? 1 : ORPHANS_WAIT_MS, NULL)};
}

static void limit_processor(int64_t limit_ms) {
    struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGXCPU};
    struct itimerspec time = {.it_value = from_ns(limit_ms * MILLISECOND)};
    int timer;
    checked(KERNEL(timer_create, CLOCK_PROCESS_CPUTIME_ID, &event, &timer));
    KERNEL(timer_settime, timer, 0, &time);
}

/* serve(orders, reports, folder) returns once for each order, in a new process. Python's own hooks for forks do not
   run: the call is the main process, and no worker. */
static object *serve(object *module, object *arguments) {
    int orders, reports;
    const char *folder;
    if (!PyArg_ParseTuple(arguments, "iiy", &orders, &reports, &folder))
        return NULL;
    uint64_t mask;
    KERNEL(rt_sigprocmask, SIG_BLOCK, &(uint64_t){~BIT(SIGILL)}, &mask, sizeof mask);
    checked(KERNEL(prctl, PR_SET_CHILD_SUBREAPER, 1));
    int64_t elapsed_ns = job()->elapsed_ns, wall_lead_ns = job()->wall_lead_ns;
    KERNEL(write, reports, &(struct report){0}, sizeof(struct report));
    for (struct order order; KERNEL(read, orders, &order, sizeof order) == sizeof order;) {
        reap(0, 0, NULL);
        job()->elapsed_ns = elapsed_ns;
        job()->wall_lead_ns = wall_lead_ns + (has_real_clock() ? 0 : clock_lead_of(&order.key));
        job()->own_reading_ns = job()->formatted_reading_ns = job()->used_second = job()->zone_offset_s = 0;
        memset((void *)job()->program_counts, 0, sizeof job()->program_counts);
        KERNEL(chdir, folder);
        KERNEL(fcntl, STDOUT_FILENO, F_SETFL, 0);
        KERNEL(fcntl, STDERR_FILENO, F_SETFL, 0);
        pid_t child = checked(fork());
        if (!child) {
            take_key(order.key);
            is_main_process = true;
            KERNEL(close, orders);
            KERNEL(close, reports);
            if (order.processor_ms)
                limit_processor(order.processor_ms);
            KERNEL(rt_sigprocmask, SIG_SETMASK, &mask, NULL, sizeof mask);
            return Py_BuildValue("");
        }
        struct report report = watch(child, order.run_ms);
        KERNEL(write, reports, &report, sizeof report);
    }
    _exit(0);
}

/* leave(code) ends the process. It returns if a file is still open, which Python may have to write out. */
static object *leave(object *module, object *arguments) {
    struct pollfd files[250];
    int code;
    if (!PyArg_ParseTuple(arguments, "i", &code))
        return NULL;
    for (int index = 0; index < COUNT(files); index++)
        files[index] = (struct pollfd){.fd = STDERR_FILENO + 1 + index};
    if (KERNEL(poll, files, COUNT(files), 0) == COUNT(files)) {
        fflush(NULL);
        KERNEL(exit_group, code);
    }
    return Py_BuildValue("");
}

/* rewind() writes out the streams of C, and starts the same random numbers again. */
static object *rewind_numbers(object *module, object *arguments) {
    fflush(NULL);
    take_key((struct key){0});
    return Py_BuildValue("");
}

/* stamps(paths, count) gives 24 bytes for each path, which change with its file. A zero closes each path. */
static object *stamps(object *module, object *arguments) {
    const char *path;
    ssize_t size, count;
    if (!PyArg_ParseTuple(arguments, "y#n", &path, &size, &count))
        return NULL;
    object *result = PyBytes_FromStringAndSize(NULL, count * sizeof(int64_t[3]));
    for (ssize_t index = 0; result && index < count; index++, path = strchr(path, 0) + 1) {
        struct stat status = {0};
        KERNEL(newfstatat, AT_FDCWD, path, &status, AT_SYMLINK_NOFOLLOW);
        /* A write through a mapping may leave the kernel's times as they are. */
        int64_t stamp[3] = {status.st_ino, to_ns(&status.st_ctim), written_ns(&status)};
        memcpy(PyBytes_AsString(result) + index * sizeof stamp, stamp, sizeof stamp);
    }
    return result;
}

/* forget_files() empties the table of inodes. It waits until the kernel gives a further change a later time. */
static object *forget_files(object *module, object *arguments) {
    int64_t now_ns = real_ns(CLOCK_MONOTONIC);
    memset(job()->inodes, 0, sizeof job()->inodes);
    job()->inode_count = 0;
    while (real_ns(CLOCK_MONOTONIC_COARSE) <= now_ns)
        KERNEL(nanosleep, &(struct timespec){.tv_nsec = MILLISECOND});
    return Py_BuildValue("");
}

int add_call_functions(object *arguments) {
    static struct method methods[] = {
        {"serve", serve, METH_VARARGS},
        {"leave", leave, METH_VARARGS},
        {"rewind", rewind_numbers, METH_VARARGS},
        {"stamps", stamps, METH_VARARGS},
        {"forget_files", forget_files, METH_VARARGS},
        {NULL},
    };
    object *module;
    return PyArg_ParseTuple(arguments, "O", &module) ? PyModule_AddFunctions(module, methods) : -1;
}
