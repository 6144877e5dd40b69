/* Random numbers: ChaCha20 (RFC 8439) with a key for each thread. A thread or process gets its key from the thread that
   starts it, so the numbers do not depend on who runs first. */
#include "shim.h"

#include <sys/auxv.h>
#include <sys/sysmacros.h>

#define BLOCK_BYTES 64

static PER_THREAD struct stream {
    bool has_key;
    struct key key;
    uint64_t blocks[PROCESSES + 1];
} stream;

static inline void quarter_round(uint32_t *x, int a, int b, int c, int d) {
    x[d] = __builtin_rotateleft32(x[d] ^ (x[a] += x[b]), 16);
    x[b] = __builtin_rotateleft32(x[b] ^ (x[c] += x[d]), 12);
    x[d] = __builtin_rotateleft32(x[d] ^ (x[a] += x[b]), 8);
    x[b] = __builtin_rotateleft32(x[b] ^ (x[c] += x[d]), 7);
}

static void chacha20(const struct key *key, uint64_t counter, uint32_t nonce, void *target, size_t size) {
    uint32_t start[16] = {0x61707865, 0x3320646e, 0x79622d32, 0x6b206574, [12] = counter, counter >> 32, nonce};
    uint32_t x[16];
    memcpy(start + 4, key, sizeof *key);
    memcpy(x, start, sizeof x);
    for (int round = 0; round < 10; round++) {
        for (int i = 0; i < 4; i++)
            quarter_round(x, i, 4 + i, 8 + i, 12 + i);
        for (int i = 0; i < 4; i++)
            quarter_round(x, i, 4 + (i + 1) % 4, 8 + (i + 2) % 4, 12 + (i + 3) % 4);
    }
    for (int i = 0; i < 16; i++)
        start[i] += x[i];
    memcpy(target, start, size);
}

void take_key(struct key key) {
    stream = (struct stream){.has_key = true, .key = key};
}

/* Less than a second. It takes nothing from a stream, so it changes no random number. */
int64_t clock_lead_of(const struct key *key) {
    uint64_t number;
    chacha20(key, 0, CLOCK_LEAD, &number, sizeof number);
    return number % SECOND;
}

static struct heir *heir_of(pid_t process) {
    return job()->heirs + process % COUNT(job()->heirs);
}

/* An orphan was started without the shim, as the first process is. */
static void find_key(void) {
    struct heir *heir = heir_of(getpid());
    struct key key = heir->key;
    if (heir->process == getpid())
        heir->process = 0;
    else
        chacha20(&settings()->seed, job()->orphan_count++, ORPHANS, &key, sizeof key);
    take_key(key);
}

static void draw(enum purpose purpose, void *target, size_t size) {
    if (!stream.has_key)
        find_key();
    for (size_t at = 0; at < size; at += BLOCK_BYTES)
        chacha20(&stream.key, stream.blocks[purpose]++, purpose, (char *)target + at, MIN(size - at, BLOCK_BYTES));
}

struct key draw_key(enum purpose purpose) {
    struct key key;
    draw(purpose, &key, sizeof key);
    return key;
}

EXPORT ssize_t getrandom(void *target, size_t size, unsigned flags) {
    if (size && !target)
        return with_errno(-EFAULT);
    draw(NUMBERS, target, size);
    return size;
}

EXPORT int getentropy(void *target, size_t size) {
    return getrandom(target, size, 0) < 0 ? -1 : 0;
}

/* std::random_device::_M_getval(). In a container, it would use the real processor's RDSEED. */
EXPORT unsigned _ZNSt13random_device9_M_getvalEv(void *device) {
    return draw_key(NUMBERS).words[0];
}

/* The job's standard input is its only sealed file. Whichever process has inherited or opened it, its start and its
   end are the same only if it is empty. */
static bool is_empty_input(int file) {
    long seals = KERNEL(fcntl, file, F_GET_SEALS);
    return seals > 0 && seals & F_SEAL_WRITE && KERNEL(lseek, file, 0, SEEK_CUR) == 0;
}

/* files.c opens the random devices for writing only. So a read of one fails, wherever the descriptor has gone, and
   reads that give bytes cost no further system call. */
static ssize_t pinned_read(int file, void *target, size_t size) {
    struct stat status;
    int before;
    NEXT(pthread_setcanceltype)(PTHREAD_CANCEL_ASYNCHRONOUS, &before); /* as in glibc's own read */
    long result = KERNEL(read, file, target, size);
    NEXT(pthread_setcanceltype)(before, NULL);
    if (result == -EBADF && !KERNEL(fstat, file, &status) && status.st_rdev == makedev(1, 9))
        return getrandom(target, size, 0);
    if (result == 0 && size && is_empty_input(file))
        append('H', "");
    return with_errno(result);
}

/* After vfork and in posix_spawn, the stream is still the parent's. An emulator gives the child a copy of it, so the
   count lies in shared memory. */
static int pinned_execve(const char *path, char **arguments, char **environment) {
    pid_t process = KERNEL(getpid, 0);
    struct heir *heir = heir_of(process);
    uint32_t count = job()->program_counts[stream.key.words[0] % COUNT(job()->program_counts)]++;
    chacha20(&stream.key, count, PROGRAMS, &heir->key, sizeof heir->key);
    heir->process = process;
    long result = KERNEL(execve, path, arguments, environment);
    observe_failed_start();
    if (result == -ENOENT && !is_glibc(CALLER)) /* glibc tries each folder of PATH */
        record_missing_program(path);
    return with_errno(result);
}

static PER_THREAD struct key key_of_child;

static void before_fork(void) {
    key_of_child = draw_key(PROCESSES);
}

static void in_child(void) {
    take_key(key_of_child);
}

ON_LOAD void begin(void) {
    draw(NUMBERS, (void *)getauxval(AT_RANDOM), 16);
    __register_atfork(before_fork, NULL, in_child, NULL);
    redirect("getrandom", getrandom);
    redirect("arc4random_buf", getentropy);
    redirect("arc4random", _ZNSt13random_device9_M_getvalEv);
    redirect("read", pinned_read);
    redirect("__read_chk", pinned_read);
    redirect("execve", pinned_execve);
}
