/* Compiled libraries use files without Python's audit events. If the starter has made a journal, this appends
   "KIND\0/absolute/path\0" to it. So do programs other than Python. The kinds:

     R  read but missing             M  a new folder
     S  looked for but missing       L  a listed folder
     W  written anew                 F  a folder whose files make has listed
     G  an expanded pattern          D  a missing folder in which something was to be created

   Five kinds have a name in place of the path: X, a program that was not found; Q, one that a shell or `which` has
   sought in vain, perhaps only to test for it; N, a host that a process tried to reach; C, a program that was denied a
   socket for a connection; and K, the language of a process that has failed after it was denied the network.

   H says that a process has found the job's standard input empty.

   A client may try a port of the loopback network before its server is ready. So U has "PORT KIND TEXT", an entry that
   counts unless a process has listened on that port, and A has each such port. */
#include "shim.h"

#include <dirent.h>
#include <netdb.h>
#include <stdio.h>
#include <sys/socket.h>

#define JOURNAL "/tmp/.journal"
/* A Python without audit events asks for this path in place of raising `job.script`. */
#define SCRIPT_BEGINS "/dev/job/script"
/* Python keeps its own copy of the environment. The starter asks for this path, followed by each name that it lacks. */
#define UNSET_VARIABLE "/dev/job/unset/"
/* R sets this variable during calls that need no content of files, or that record their own patterns. */
#define ONLY_LOOKS "_JOB_ONLY_LOOKS"
/* A search of PATH gets this far only if no earlier directory has the program. */
#define END_OF_PATH "/usr/bin/"

static const char *const SYSTEM_FOLDERS[] = {"/usr/", "/proc/", "/sys/", "/dev/", "/tmp/.", NULL};

static long path_of(int folder, char *path) {
    char link[32];
    if (folder == AT_FDCWD)
        return KERNEL(getcwd, path, PATH_MAX) - 1;
    snprintf(link, sizeof link, "/proc/self/fd/%d", folder);
    return KERNEL(readlinkat, AT_FDCWD, link, path, PATH_MAX);
}

void append_to(const char *file, char kind, const char *text) {
    char entry[2 + PATH_MAX] = {kind};
    size_t length = strnlen(text, PATH_MAX - 1);
    memcpy(entry + 2, text, length);
    long journal = KERNEL(openat, AT_FDCWD, file, O_WRONLY | O_APPEND | O_CLOEXEC);
    if (journal >= 0) {
        KERNEL(write, journal, entry, 2 + length + 1);
        KERNEL(close, journal);
    }
}

void append(char kind, const char *text) {
    append_to(JOURNAL, kind, text);
}

/* Returns false for a path of the system, or one that is too long. */
bool resolve_own_path(int folder, const char *path, char absolute[PATH_MAX]) {
    long length = *path == '/' ? 0 : path_of(folder, absolute);
    if (length < 0 || length + strlen(path) + 2 > PATH_MAX)
        return false;
    if (length > 1)
        absolute[length++] = '/';
    strcpy(absolute + length, path);
    return !starts_with_any(absolute, SYSTEM_FOLDERS);
}

void record(char kind, int folder, const char *path, void *caller) {
    if (is_audited(kind, caller) || !path || !*path || settings()->has_image)
        return;
    if (kind == 'L' && !strcmp(program_invocation_short_name, "make"))
        kind = 'F';
    bool only_looks = getenv(ONLY_LOOKS);
    if ((kind == 'L' && (is_matching_pattern || only_looks)) || (only_looks && kind != 'W' && strpbrk(path, "*?[")))
        return;
    if (kind == 'R' && only_looks)
        kind = 'S';
    if (kind == 'S' && is_bash()) /* `test -f` is the script's own question, and counts even if a write follows */
        kind = 'R';
    char absolute[PATH_MAX];
    if (resolve_own_path(folder, path, absolute))
        append(kind, absolute);
}

void record_missing_folder(int folder, const char *path, void *caller) {
    const char *slash = strrchr(path, '/');
    if (slash && slash - path < PATH_MAX)
        record('D', folder, strndupa(path, slash - path), caller);
}

/* The starter records the programs that Python wants. */
void record_missing_program(const char *name) {
    if (is_python() || settings()->has_image)
        return;
    append('X', name);
    if (strchr(name, '/'))
        record('R', AT_FDCWD, name, NULL);
}

static void record_search_for_program(const char *path) {
    if (!path || strncmp(path, END_OF_PATH, strlen(END_OF_PATH)) || settings()->has_image)
        return;
    if ((is_bash() || !strcmp(program_invocation_short_name, "which")) && !getenv(ONLY_LOOKS))
        append('Q', path + strlen(END_OF_PATH));
}

long record_if_missing(long result, int folder, const char *path, void *caller) {
    if (result == -ENOENT) {
        record('S', folder, path, caller);
        record_search_for_program(path);
        observe_missing_path(path);
    } else if (!result) {
        observe_path('P', folder, path);
    }
    return with_errno(result);
}

/* A job has only one user, so its effective rights are its real ones. */
EXPORT int eaccess(const char *path, int mode) {
    return record_if_missing(check_access(AT_FDCWD, path, mode), AT_FDCWD, path, CALLER);
}

EXPORT int euidaccess(const char *path, int mode) {
    return record_if_missing(check_access(AT_FDCWD, path, mode), AT_FDCWD, path, CALLER);
}

EXPORT int faccessat(int folder, const char *path, int mode, int flags) {
    if (!(flags & ~AT_EACCESS))
        return record_if_missing(check_access(folder, path, mode), folder, path, CALLER);
    return record_if_missing(NEXT(faccessat)(folder, path, mode, flags) ? -errno : 0, folder, path, CALLER);
}

EXPORT int chdir(const char *path) {
    return record_if_missing(KERNEL(chdir, path), AT_FDCWD, path, CALLER);
}

EXPORT int execvp(const char *name, char *const arguments[]) {
    NEXT(execvp)(name, arguments);
    if (errno == ENOENT)
        record_missing_program(name);
    return -1;
}

void record_listener(int port) {
    char text[8];
    snprintf(text, sizeof text, "%d", port);
    append('A', text);
}

/* Here and below, `port` is 0 for an attempt that no server of the job could answer. */
static void append_attempt(int port, char kind, const char *text) {
    char entry[300];
    snprintf(entry, sizeof entry, "%d %c %s", port, kind, text);
    append(port ? 'U' : kind, port ? entry : text);
}

static void record_failure_without_network(int status, void *port) {
    if (status)
        append_attempt((long)port, 'K', "R");
}

/* R's errors do not tell their cause. Python's do, so the starter records those. */
static void watch_exit_of_r(long port) {
    static _Atomic long last_port = -1;
    if (!strcmp(program_invocation_short_name, "R") && !settings()->has_image &&
        atomic_exchange(&last_port, port) != port)
        on_exit(record_failure_without_network, (void *)port);
}

/* The starter knows whether a socket of Python or R is to connect or only to listen. ZeroMQ looks up other hosts. */
static bool is_judged_elsewhere(void *caller) {
    return is_interpreter(caller) || is_standard_module(caller) || is_in_file(caller, "/internet.so") ||
           is_in_file(caller, "/libzmq");
}

void record_connection(int port, void *caller) {
    if (!settings()->has_image && !is_judged_elsewhere(caller))
        append_attempt(port, 'C', is_python() ? "Python" : program_invocation_short_name);
    watch_exit_of_r(port);
}

/* Libraries open datagram sockets to list the interfaces, or to learn whether there is IPv6. */
EXPORT int socket(int family, int type, int protocol) {
    bool is_stream = (type & ~(SOCK_NONBLOCK | SOCK_CLOEXEC)) == SOCK_STREAM;
    if (family == AF_INET && is_stream && has_loopback())
        return with_errno(KERNEL(socket, AF_UNIX, type));
    long result = KERNEL(socket, family, type, protocol);
    if (result == -EPERM && (family == AF_INET || family == AF_INET6)) {
        if (is_stream)
            record_connection(0, CALLER);
        else
            watch_exit_of_r(0);
    }
    return with_errno(result);
}

bool is_own_host(const char *host) {
    static const char *const NAMES[] = {"", "localhost", "localhost.localdomain", "job", "job.local", NULL};
    for (const char *const *name = NAMES; *name; name++)
        if (!strcasecmp(host, *name))
            return true;
    const char *last_dot = strrchr(host, '.');
    return last_dot && !strcasecmp(last_dot, ".localhost");
}

/* A lookup of the job's own name, or of a number, asks nobody. With a port, a library is about to connect. */
static bool is_attempt(const char *host, const char *service, int error, void *caller) {
    bool is_numeric = !error || strchr(host, ':') || !host[strspn(host, "0123456789.")];
    if (!is_numeric && !is_own_host(host))
        return true;
    return *host && service && strcmp(service, "0") && !is_judged_elsewhere(caller);
}

EXPORT int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    bool is_served = host && (is_own_host(host) || !strcmp(host, LOOPBACK)) && has_loopback();
    int error = NEXT(getaddrinfo)(is_served ? LOOPBACK : host, service, hints, found);
    bool only_converts = hints && hints->ai_flags & (AI_PASSIVE | AI_NUMERICHOST);
    if (host && !only_converts && !settings()->has_image && is_attempt(host, service, error, CALLER))
        append_attempt(is_served ? atoi(service) : 0, 'N', host);
    if (error)
        watch_exit_of_r(0);
    return error;
}

EXPORT int access(const char *path, int mode) {
    if (path && !strcmp(path, SCRIPT_BEGINS))
        is_main_process = true;
    if (path && !strncmp(path, UNSET_VARIABLE, strlen(UNSET_VARIABLE))) {
        observe_unset_variable(path + strlen(UNSET_VARIABLE));
        return with_errno(-ENOENT);
    }
    return record_if_missing(check_access(AT_FDCWD, path, mode), AT_FDCWD, path, CALLER);
}

EXPORT char *realpath(const char *path, char *resolved) {
    char *result = NEXT(realpath)(path, resolved);
    if (!result)
        record_if_missing(-errno, AT_FDCWD, path, CALLER);
    else
        observe_path('P', AT_FDCWD, path);
    return result;
}

EXPORT int mkdir(const char *path, mode_t mode) {
    record('M', AT_FDCWD, path, CALLER);
    long result = make_folder(AT_FDCWD, path, mode);
    if (result == -ENOENT)
        record_missing_folder(AT_FDCWD, path, CALLER);
    else
        observe_path('P', AT_FDCWD, path);
    return with_errno(result);
}

EXPORT int rename(const char *from, const char *to) {
    record('W', AT_FDCWD, to, CALLER);
    watch_name(AT_FDCWD, to, true);
    long result = KERNEL(renameat, AT_FDCWD, from, AT_FDCWD, to);
    if (!result)
        note_new_entry(AT_FDCWD, to);
    if (result == -ENOENT && KERNEL(faccessat, AT_FDCWD, from, F_OK))
        record('R', AT_FDCWD, from, CALLER);
    else if (result == -ENOENT)
        record_missing_folder(AT_FDCWD, to, CALLER);
    return with_errno(result);
}

EXPORT DIR *fdopendir(int folder) {
    record('L', folder, ".", CALLER);
    return NEXT(fdopendir)(folder);
}

static DIR *pinned_opendir(const char *path) {
    record('L', AT_FDCWD, path, CALLER);
    observe_path('P', AT_FDCWD, path);
    int file = with_errno(KERNEL(openat, AT_FDCWD, path, O_RDONLY | O_NONBLOCK | O_DIRECTORY | O_CLOEXEC));
    if (file < 0 && errno == ENOENT)
        observe_missing_path(path);
    DIR *folder = file < 0 ? NULL : NEXT(fdopendir)(file);
    if (file >= 0 && !folder)
        KERNEL(close, file);
    return folder;
}

ON_LOAD void begin(void) {
    redirect("opendir", pinned_opendir); /* glob and scandir use it too */
}
