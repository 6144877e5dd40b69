/* Tells the supervisor of an observed run what inotify cannot see. Unlike the journal, this is no part of the result,
   and the file exists only in such a run. Each entry is "KIND\0TEXT\0" (`sandbox/observer.py` reads them):

     P  a path that exists and was tested, entered, listed or created
     U  a file that was opened for an update, which keeps its content
     M  an absolute path that was tested or opened, and does not exist
     V  the name of an environment variable that was looked up, and is not set
     R  the index and the microseconds of a recorded reading of the clock
     C  the id and the command line of a process that has started
     X  the id of a process that could not start a program
     Z  the exit code and the id of a process that has failed, and the name of its parent
     F  the exit code and the text of a command of system(3) that has failed */
#include "shim.h"

#include <stdio.h>
#include <sys/wait.h>

#define OBSERVATIONS "/dev/job/observations"
/* This process moves and examines all files before and after the steps. */
#define STARTER_PROCESS 2
#define COMMAND_BYTES 512

/* Imports and compilers search these directories all the time, and the rest describe the machine. */
static const char *const SEARCHED_FOLDERS[] =
    {"/usr/lib", "/usr/local/lib", "/proc/", "/sys/", "/dev/", "/tmp/.", NULL};

static bool is_observed(void) {
    static _Atomic bool is_known, is_unobserved;
    if (!is_known) {
        is_unobserved = KERNEL(faccessat, AT_FDCWD, OBSERVATIONS, F_OK) < 0;
        is_known = true;
    }
    return !is_unobserved && KERNEL(getpid, 0) != STARTER_PROCESS;
}

/* It is kept out of its caller, because other runs should not need its stack. */
__attribute__((noinline)) static void append_path(char kind, int folder, const char *path) {
    char absolute[PATH_MAX];
    if (resolve_own_path(folder, path, absolute))
        append_to(OBSERVATIONS, kind, absolute);
}

void observe_path(char kind, int folder, const char *path) {
    if (path && *path && strncmp(path, "/usr/", 5) && is_observed())
        append_path(kind, folder, path);
}

/* A loop may miss the same thing millions of times. If two texts share a slot, they are merely written again. */
static void observe_once(char kind, const char *text) {
    static _Atomic uint64_t written[256];
    uint64_t hash = kind;
    for (const char *letter = text; *letter; letter++)
        hash = hash * 1000003 + *letter;
    _Atomic uint64_t *slot = &written[hash % COUNT(written)];
    if (*slot != hash && is_observed()) {
        *slot = hash;
        append_to(OBSERVATIONS, kind, text);
    }
}

void observe_missing_path(const char *path) {
    if (path && *path == '/' && !starts_with_any(path, SEARCHED_FOLDERS))
        observe_once('M', path);
}

void observe_unset_variable(const char *name) {
    observe_once('V', name);
}

/* Allocators call this before NEXT could work, because that allocates. So it searches the environment itself. It
   reads each pointer only once, because another thread's unsetenv may replace it with null. */
EXPORT char *getenv(const char *name) {
    size_t length = strlen(name);
    char **entries = __atomic_load_n(&environ, __ATOMIC_ACQUIRE);
    if (!length || !entries)
        return NULL;
    for (char *entry; (entry = __atomic_load_n(entries, __ATOMIC_ACQUIRE)); entries++)
        if (*entry == *name && !strncmp(entry, name, length) && entry[length] == '=')
            return entry + length + 1;
    observe_unset_variable(name);
    return NULL;
}

/* No program of a job gains privileges, so the two functions are the same. */
EXPORT char *secure_getenv(const char *name) {
    return getenv(name);
}

void observe_reading(const char *text) {
    append_to(OBSERVATIONS, 'R', text);
}

void observe_failed_start(void) {
    if (!is_observed())
        return;
    char text[24];
    snprintf(text, sizeof text, "%ld", KERNEL(getpid, 0));
    append_to(OBSERVATIONS, 'X', text);
}

void observe_exit(int status, pid_t process, const char *command) {
    int signal = WIFSIGNALED(status) ? WTERMSIG(status) : 0;
    int code = signal ? 128 + signal : WIFEXITED(status) ? WEXITSTATUS(status) : 0;
    if (status == -1 || !code || !is_observed())
        return;
    char text[COMMAND_BYTES];
    snprintf(text, sizeof text, "%d %d %s", code, process, command ?: program_invocation_short_name);
    append_to(OBSERVATIONS, command ? 'F' : 'Z', text);
}

ON_LOAD void begin(int count, char **words) {
    if (!is_observed())
        return;
    char text[COMMAND_BYTES];
    size_t length = snprintf(text, sizeof text, "%ld", KERNEL(getpid, 0));
    for (int index = 0; index < count && length < sizeof text; index++)
        length += snprintf(text + length, sizeof text - length, " %s", words[index]);
    append_to(OBSERVATIONS, 'C', text);
}
