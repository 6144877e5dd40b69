/* Appends "B\0SIGNAL\0" to the journal when a process collects a child that has crashed, because the parent may ignore
   that. Signals that one process sends to end another are left out: pools use them, at moments that differ by run. */
#include "shim.h"

#include <stdio.h>
#include <sys/wait.h>

static const char *const CRASHES[] = {
    [SIGILL] = "SIGILL", [SIGABRT] = "SIGABRT", [SIGBUS] = "SIGBUS",
    [SIGFPE] = "SIGFPE", [SIGSEGV] = "SIGSEGV", [SIGSYS] = "SIGSYS",
};

static int record_crash(int status) {
    size_t number = status != -1 && WIFSIGNALED(status) ? WTERMSIG(status) : 0;
    if (number < sizeof CRASHES / sizeof *CRASHES && CRASHES[number] && !settings()->has_image)
        append('B', CRASHES[number]);
    return status;
}

EXPORT pid_t waitpid(pid_t child, int *status, int options) {
    int own_status = 0;
    pid_t ended = NEXT(waitpid)(child, &own_status, options);
    if (ended > 0) {
        record_crash(own_status);
        observe_exit(own_status, ended, NULL);
        if (status)
            *status = own_status;
    }
    return ended;
}

/* dash waits like this. */
EXPORT pid_t wait3(int *status, int options, struct rusage *usage) {
    int own_status = 0;
    pid_t ended = NEXT(wait3)(&own_status, options, usage);
    if (ended > 0) {
        observe_exit(own_status, ended, NULL);
        hide_child_usage(usage);
        if (status)
            *status = own_status;
    }
    return ended;
}

EXPORT pid_t wait4(pid_t child, int *status, int options, struct rusage *usage) {
    pid_t ended = NEXT(wait4)(child, status, options, usage);
    if (ended > 0)
        hide_child_usage(usage);
    return ended;
}

EXPORT pid_t wait(int *status) {
    return waitpid(-1, status, 0);
}

EXPORT int system(const char *command) {
    int status = NEXT(system)(command);
    if (command)
        observe_exit(status, 0, command);
    return command ? record_crash(status) : status;
}

/* The command tells a failure from an answer, such as that of R's `Sys.which`. */
static PER_THREAD struct {
    FILE *stream;
    char command[128];
} last_pipe;

EXPORT FILE *popen(const char *command, const char *mode) {
    snprintf(last_pipe.command, sizeof last_pipe.command, "%s", command);
    return last_pipe.stream = NEXT(popen)(command, mode);
}

EXPORT int pclose(FILE *stream) {
    const char *command = stream == last_pipe.stream ? last_pipe.command : "a command in a pipe";
    int status = NEXT(pclose)(stream);
    observe_exit(status, 0, command);
    return record_crash(status);
}
