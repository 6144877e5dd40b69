/* Python functions for the harness of services, which runs each request in a fork of one template. The template's loop
   is in C, so its heap is the same for every request. The loop keeps the GIL, so no thread of the import runs again. */
#include "shim.h"

#include <sys/wait.h>

#define METH_VARARGS 1
#define DESCRIPTORS 1024
/* Above every real process id of Linux. */
#define FIRST_CALL_PROCESS (1 << 22)
/* The numbers of a call's inodes lie this far behind those of the call before it. */
#define INODE_STRIDE 100000
/* Each piece of work that a thread hands to a pool begins this much later than the one before it. */
#define WORK_STRIDE (100 * MICROSECOND)
/* The kernel's times of files are coarse. So a file that has changed this recently may change again unseen. */
#define RECENT (20 * MILLISECOND)

WEAK int PyArg_ParseTuple(object *, const char *, ...);
WEAK object *Py_BuildValue(const char *, ...);
WEAK int PyModule_AddFunctions(object *, struct method *);
WEAK object *PyBytes_FromStringAndSize(const char *, ssize_t);
WEAK char *PyBytes_AsString(object *);
WEAK void PyOS_BeforeFork(void);
WEAK void PyOS_AfterFork_Child(void);

pid_t call_process;
uint32_t call_inode_offset;

/* The files that the template has open keep their numbers, or SQLite would think that its database has moved. */
static struct kept_file {
    struct stat real;
    uint32_t number;
} *kept_files;
static int kept_count;

struct stream_token {
    struct key key;
    struct call_time time;
};

static void keep_open_files(void) {
    kept_files = calloc(DESCRIPTORS, sizeof *kept_files);
    for (int file = STDERR_FILENO + 1; kept_files && file < DESCRIPTORS; file++) {
        struct kept_file *kept = kept_files + kept_count;
        if (!KERNEL(fstat, file, &kept->real) && S_ISREG(kept->real.st_mode)) {
            kept->number = inode_number(kept->real.st_dev, kept->real.st_ino, true);
            kept_count++;
        }
    }
}

/* Nothing that an earlier call has left in the shared state may reach this one: members have run different reads. */
static void reset_job(int64_t started_ns) {
    struct job *shared = job();
    if (KERNEL(madvise, shared, roundup(sizeof *shared, PAGE), MADV_REMOVE) || shared->main_process)
        memset(shared, 0, sizeof *shared); /* an emulator ignores the advice */
    shared->main_process = KERNEL(getpid, 0);
    shared->wall_lead_ns = started_ns - settings()->started_ns;
    call_inode_offset += INODE_STRIDE;
    for (struct kept_file *kept = kept_files; kept < kept_files + kept_count; kept++)
        inode_of(&kept->real, true)->number = kept->number;
}

/* take_seed(seed) gives this thread the numbers of 32 bytes. OpenSSL and SQLite seed themselves anew when the process
   id changes, and OpenSSL mixes it into its numbers. So the id follows from the seed too. */
static object *take_seed(object *module, object *arguments) {
    object *seed;
    if (!PyArg_ParseTuple(arguments, "S", &seed))
        return NULL;
    take_key(*(struct key *)PyBytes_AsString(seed));
    pid_t before = call_process, drawn = FIRST_CALL_PROCESS + draw_key(NUMBERS).words[0] % (1 << 30);
    call_process = drawn + (drawn == before);
    return Py_BuildValue("");
}

/* begin(time_ms) starts the clock of a call, and forgets the files that earlier calls have met. */
static object *begin_call(object *module, object *arguments) {
    long long time_ms;
    if (!PyArg_ParseTuple(arguments, "L", &time_ms))
        return NULL;
    begin_call_clock(time_ms * MILLISECOND);
    reset_job(call_started_ns);
    return Py_BuildValue("");
}

static unsigned char wait_for_call(pid_t child) {
    int status = 0;
    while (KERNEL(wait4, child, &status, 0) == -EINTR)
        continue;
    return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
}

/* Python's hooks for forks seed generators, so they need numbers of the call. They must also run before any other
   Python code, which would hand the GIL to a thread that only the template has. The request begins with its seed. */
static void take_key_of_request(const char *path) {
    struct key parts[8] = {0}, key = {0};
    long file = checked(KERNEL(openat, AT_FDCWD, path, O_RDONLY));
    KERNEL(read, file, parts, sizeof parts);
    KERNEL(close, file);
    for (struct key *part = parts; part < parts + COUNT(parts); part++) {
        for (int index = 0; index < COUNT(key.words); index++)
            key.words[index] ^= part->words[index];
        take_key(key);
        key = draw_key(NUMBERS);
    }
    take_key(key);
}

/* serve(channel, request) sends "R", and then returns each byte that arrives, in a new process. It answers each with
   the exit code of that process. */
static object *serve(object *module, object *arguments) {
    int channel;
    const char *request;
    if (!PyArg_ParseTuple(arguments, "is", &channel, &request))
        return NULL;
    uint64_t mask;
    KERNEL(rt_sigprocmask, SIG_BLOCK, &(uint64_t){~(1UL << (SIGILL - 1))}, &mask, sizeof mask);
    keep_open_files();
    pid_t own_id = call_process;
    PyOS_BeforeFork();
    KERNEL(write, channel, "R", 1);
    for (unsigned char order; KERNEL(read, channel, &order, 1) == 1;) {
        while (KERNEL(wait4, -1, NULL, WNOHANG) > 0)
            continue;
        pid_t child = checked(fork());
        if (!child) {
            call_process = own_id;
            KERNEL(close, channel);
            KERNEL(rt_sigprocmask, SIG_SETMASK, &mask, NULL, sizeof mask);
            take_key_of_request(request);
            PyOS_AfterFork_Child();
            return Py_BuildValue("i", order);
        }
        KERNEL(write, channel, &(unsigned char){wait_for_call(child)}, 1);
    }
    _exit(0);
}

/* split() gives a token for adopt(): new random numbers, and the present time of this thread. */
static object *split(object *module, object *arguments) {
    struct stream_token token = {draw_key(NUMBERS), call_time};
    call_time.wall_ns += WORK_STRIDE;
    return PyBytes_FromStringAndSize((char *)&token, sizeof token);
}

static object *adopt(object *module, object *arguments) {
    object *given;
    if (!PyArg_ParseTuple(arguments, "S", &given))
        return NULL;
    struct stream_token *token = (struct stream_token *)PyBytes_AsString(given);
    take_key(token->key);
    call_time = token->time;
    return Py_BuildValue("");
}

/* stamp(paths) gives 8 bytes that change with any of the files, or zeros if it cannot tell. A zero closes each path. */
static object *stamp(object *module, object *arguments) {
    object *paths;
    if (!PyArg_ParseTuple(arguments, "S", &paths))
        return NULL;
    int64_t settled_ns = real_ns(CLOCK_REALTIME) - RECENT;
    uint64_t sum = 1;
    for (const char *path = PyBytes_AsString(paths); sum && *path; path = strchr(path, 0) + 1) {
        struct stat status = {0};
        KERNEL(newfstatat, AT_FDCWD, path, &status, 0);
        sum = ((sum ^ status.st_ino) * 0x9e3779b97f4a7c15 ^ to_ns(&status.st_ctim)) * 0x9e3779b97f4a7c15;
        sum = to_ns(&status.st_ctim) < settled_ns ? sum : 0;
    }
    return PyBytes_FromStringAndSize((char *)&sum, sizeof sum);
}

EXPORT int kill(pid_t process, int number) {
    return with_errno(KERNEL(kill, call_process && process == call_process ? KERNEL(getpid, 0) : process, number));
}

static void in_child(void) {
    call_process = 0;
}

int add_service_functions(object *arguments) {
    static struct method methods[] = {
        {"take_seed", take_seed, METH_VARARGS},
        {"begin", begin_call, METH_VARARGS},
        {"serve", serve, METH_VARARGS},
        {"split", split, METH_VARARGS},
        {"adopt", adopt, METH_VARARGS},
        {"stamp", stamp, METH_VARARGS},
        {NULL},
    };
    object *module;
    __register_atfork(NULL, NULL, in_child, NULL);
    return PyArg_ParseTuple(arguments, "O", &module) ? PyModule_AddFunctions(module, methods) : -1;
}
