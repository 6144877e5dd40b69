/* The shim is preloaded into every process of a job, and makes honest runs equal. It is no wall: a program that goes
   around it only splits its own vote.

   It replaces a function of glibc in one of two ways. EXPORT hides the function from other libraries, and NEXT still
   reaches it. redirect() overwrites the function, so glibc's own calls arrive too.

   Where the kernel answers a null pointer with EFAULT, a replacement must do so too. Programs rely on it: the OpenBLAS
   of numpy 1.15 passes null to sched_getaffinity while it is loaded.

   A container (`has_image`) has no starter and may run any program, so most rules for single programs skip it. */
#pragma once
#include "kernel.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#define EXPORT __attribute__((visibility("default")))
#define ON_LOAD __attribute__((constructor)) static
#define PER_THREAD __thread __attribute__((tls_model("initial-exec")))
#define CALLER __builtin_return_address(0)
#define NEXT(name) \
    ({ \
        static void *next; \
        (__typeof__(&name))(next ?: (next = glibc_function(#name))); \
    })

#define SHARED_FOLDER "/dev/shm"
#define MICROSECOND 1000L
#define MILLISECOND 1000000L
#define SECOND 1000000000L
#define UPTIME (1000000 * SECOND) /* where the monotonic clock starts */
/* A time that the job sets is stored this far in the future. So it cannot be taken for one that the kernel has set.
   The times of ext4 end in the year 2446. */
#define SHIFT_S (1L << 33)

struct key {
    uint32_t words[8];
};

/* As pinning.py writes them. */
struct settings {
    struct key seed;
    int64_t started_ns, memory_bytes;
    int32_t cores, has_image;
    char files[]; /* paths and contents by turns, each closed by a zero; then one more zero */
};

/* What all processes of the job share. */
struct job {
    _Atomic int64_t elapsed_ns;
    _Atomic int64_t wall_lead_ns; /* how far the wall clock is ahead of `started_ns` plus `elapsed_ns` */
    _Atomic int64_t own_reading_ns, formatted_reading_ns, used_second, zone_offset_s; /* see own_time.c */
    _Atomic int32_t main_process;
    _Atomic uint32_t orphan_count, inode_count;
    _Atomic uint32_t program_counts[2048]; /* by the key of the thread that starts them */
    struct heir {
        pid_t process;
        struct key key;
    } heirs[256];
    struct inode {
        _Atomic uint64_t identity;
        _Atomic uint32_t number;
        uint32_t input_mode; /* 0 unless it is a large input */
        int64_t written_ns;
    } inodes[65536];
    _Atomic uint32_t port_counts[2]; /* see loopback.c */
    _Atomic uint64_t inode_lock;
    _Atomic int64_t real_start_ns, recorded_count; /* see true_time.c */
    _Atomic int64_t unix_time_read_ns; /* see durations.c */
};

/* pthread_atfork, without the need for libpthread. */
int __register_atfork(void (*before)(void), void (*in_parent)(void), void (*in_child)(void), void *library);

/* shim.c */
extern dev_t scratch_device;
const struct settings *settings(void);
struct job *job(void);
long checked(long result);
long with_errno(long result);
long nameless_file(int flags);
bool starts_with_any(const char *text, const char *const *beginnings);

/* symbols.c */
void *glibc_function(const char *name);
#define JUMP_BYTES 12
void write_code(char *target, const uint8_t *code, size_t size);
void overwrite(char *function, void *replacement);
void redirect(const char *name, void *replacement);

/* random.c */
enum purpose { NUMBERS, THREADS, PROCESSES, ORPHANS, PROGRAMS, CLOCK_LEAD };
struct key draw_key(enum purpose purpose);
void take_key(struct key key);
int64_t clock_lead_of(const struct key *key);
ssize_t getrandom(void *target, size_t size, unsigned flags);

/* seeds.c */
bool answer_seed_of_r(struct timespec *time, void *caller);
bool is_bash(void);

/* clock.c */
enum wait_kind { SLEEP, POLL, POLL_OF_FILES, LOCK, CONDITION };
struct wait {
    enum { JOB_CLOCK, THREAD_LEAD, LIBRARY_LEAD, PARENT_LEAD, NOTHING } moves;
    bool is_wall;
    int64_t from_ns, length_ns, real_from_ns;
    struct timespec real_deadline;
};
extern _Atomic int program_threads;
extern bool is_main_process;
extern PER_THREAD bool is_side_thread;
int64_t to_ns(const struct timespec *time);
struct timespec from_ns(int64_t ns);
int64_t real_ns(clockid_t clock);
int64_t tick(int64_t step_ns);
int64_t wall_now_ns(void);
int read_clock(clockid_t clock, struct timespec *time, void *caller);
clockid_t clock_near(const struct timespec *deadline);
struct wait wait_for(enum wait_kind kind, int64_t length_ns, void *caller);
struct wait wait_until(enum wait_kind kind, clockid_t clock, const struct timespec *deadline, void *caller);
void end_wait(const struct wait *wait, int error);
bool is_polling_module(const char *module);

/* service_clock.c and service.c. `call_started_ns` is 0 in a job, and `call_process` too. */
struct call_time {
    int64_t waited_ns, wall_ns, steady_ns, own_steps;
};
extern int64_t call_started_ns;
extern PER_THREAD struct call_time call_time;
extern pid_t call_process;
extern uint32_t call_inode_offset;
void begin_call_clock(int64_t started_ns);
int64_t call_reading(bool is_wall, void *caller);
clockid_t call_clock_near(int64_t deadline_ns);
int64_t call_time_left_ns(bool is_wall, int64_t deadline_ns, void *caller);
struct wait call_wait(enum wait_kind kind, int64_t length_ns, void *caller);
void end_call_wait(const struct wait *wait, int error);

/* own_time.c */
bool is_own_reading(const char *module);
void note_own_reading(int64_t wall_ns);
void take_clock_request(const char *path);
void watch_name(int folder, const char *path, bool is_replaced);

/* true_time.c */
bool has_real_clock(void);
int64_t real_elapsed_ns(void);
int64_t next_recorded_ns(void);

/* durations.c */
bool is_measuring_module(const char *module);
bool is_measuring_program(bool has_fraction);
enum reading_kind { WALL_READING, MONOTONIC_READING, PROCESSOR_READING };
void watch_reading(enum reading_kind kind);
extern bool is_printing_unix_time;
void note_duration(int64_t length_ns);

/* image_durations.c */
void append_in_image(char kind, const char *text);
void load_python_watcher(void);
bool is_asked_by_python(void);
bool is_repeating_timer(void);
bool is_installed(const char *path);
void hide_child_usage(struct rusage *usage);
bool watch_image_program(enum reading_kind kind, bool has_fraction, void *caller);

/* waits.c */
long futex(long word, int operation, long value, const struct timespec *timeout, long other, long mask, void *caller);

/* python.c and calls.c */
#define WEAK EXPORT __attribute__((weak))
typedef struct object object;
/* PyMethodDef */
struct method {
    const char *name;
    object *(*function)(object *, object *);
    int flags;
    const char *text;
};
/* The beginning of PyCFunctionObject. */
struct builtin {
    void *head[2];
    struct method *method;
};
int add_call_functions(object *arguments);
int add_service_functions(object *arguments);
bool is_python(void);
bool is_interpreter(void *caller);
bool is_audited(char kind, void *caller);
bool is_in_file(void *caller, const char *part_of_path);
bool is_glibc(void *caller);
bool is_library(void *caller);
bool is_standard_module(void *caller);
const char *running_module(void);
bool is_own_module(const char *module);

/* memory.c */
extern PER_THREAD long region;
long new_region(void);

/* inputs.c. With an empty path, `folder` is the file itself. `real` is only set for a large input. */
struct inode *find_input(int folder, const char *path, int flags, struct stat *real);
long prepare_input(int folder, const char *path, int *flags);
long check_access(int folder, const char *path, int mode);
void take_link_request(const char *path);

/* disks.c */
bool is_scratch(dev_t device);
bool is_from_archive(const struct stat *real);
nlink_t count_folder_links(int folder, const char *path);
int64_t folder_changed_ns(int folder, const char *path, const struct stat *real);
void note_new_entry(int folder, const char *path);
void forget_former_file(int folder, const char *path);
long make_folder(int folder, const char *path, mode_t mode);

/* inode_lock.c. HOLD_INODES keeps the lock until the end of the block. */
#define HOLD_INODES __attribute__((cleanup(unlock_inodes), unused)) const uint64_t inode_turn = lock_inodes()
uint64_t lock_inodes(void);
void unlock_inodes(const uint64_t *turn);

/* loopback.c and journal.c */
#define LOOPBACK "127.0.0.1"
bool has_loopback(void);
bool is_own_host(const char *host);
void record_listener(int port);
void record_connection(int port, void *caller);

/* observations.c. A `command` is that of system(3). */
void observe_path(char kind, int folder, const char *path);
void observe_missing_path(const char *path);
void observe_unset_variable(const char *name);
void observe_reading(const char *text);
void observe_failed_start(void);
void observe_exit(int status, pid_t process, const char *command);

/* files.c, status.c, patterns.c and journal.c */
extern PER_THREAD bool is_matching_pattern;
int open_file(int folder, const char *path, int flags, mode_t mode, void *caller);
int pinned_statx(int folder, const char *path, int flags, unsigned mask, struct statx *status);
uint64_t inode_number(dev_t device, ino_t inode, bool is_wanted);
struct inode *inode_of(const struct stat *real, bool is_wanted);
void forget_inode(const struct stat *real);
void note_written(int file);
int64_t written_ns(const struct stat *real);
void append_to(const char *file, char kind, const char *text);
void append(char kind, const char *text);
bool resolve_own_path(int folder, const char *path, char absolute[PATH_MAX]);
void record(char kind, int folder, const char *path, void *caller);
void record_missing_folder(int folder, const char *path, void *caller);
void record_missing_program(const char *name);
long record_if_missing(long result, int folder, const char *path, void *caller);
