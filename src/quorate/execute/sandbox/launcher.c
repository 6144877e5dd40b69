/* The first program of a jail on x86-64: it enters a Landlock domain (landlock(7)) and starts the command.

   Landlock forbids mounts, so it has to follow bubblewrap. This program has no C library and no loader, so no file or
   variable of the job acts before it. scripts/shim.py builds launcher.bin. */
#include <asm/unistd.h>
#include <linux/errno.h>
#include <linux/fcntl.h>
#include <linux/landlock.h>
#include <linux/limits.h>

static long call(long number, long first, long second, long third) {
    register long fourth __asm__("r10") = 0;
    __asm__ volatile("syscall" : "+a"(number) : "D"(first), "S"(second), "d"(third), "r"(fourth) : "rcx", "r11", "memory");
    return number;
}

static long length_before(const char *text, char end) {
    long length = 0;
    while (text[length] && text[length] != end) length++;
    return length;
}

static void say(const char *text) {
    call(__NR_write, 2, (long)text, length_before(text, 0));
}

/* Leaves the files below the jail's root, and the command's own processes. Returns 0 or a negative error. */
static long enter_domain(long version) {
    struct landlock_ruleset_attr handled = {.handled_access_fs = 2 * LANDLOCK_ACCESS_FS_REFER - 1};
    if (version >= 3) handled.handled_access_fs |= LANDLOCK_ACCESS_FS_TRUNCATE;
    if (version >= 4) handled.handled_access_net = LANDLOCK_ACCESS_NET_BIND_TCP | LANDLOCK_ACCESS_NET_CONNECT_TCP;
    if (version >= 6) handled.scoped = LANDLOCK_SCOPE_ABSTRACT_UNIX_SOCKET | LANDLOCK_SCOPE_SIGNAL;
    struct landlock_path_beneath_attr root = {
        .allowed_access = handled.handled_access_fs & ~(LANDLOCK_ACCESS_FS_MAKE_CHAR | LANDLOCK_ACCESS_FS_MAKE_BLOCK),
        .parent_fd = call(__NR_open, (long)"/", O_PATH | O_CLOEXEC, 0),
    };
    long rules = call(__NR_landlock_create_ruleset, (long)&handled, sizeof handled, 0);
    long error = call(__NR_landlock_add_rule, rules, LANDLOCK_RULE_PATH_BENEATH, (long)&root);
    return error ? error : call(__NR_landlock_restrict_self, rules, 0, 0);
}

/* A script without `#!` goes to the shell, which takes the launcher's place in front of `words`. */
static long execute(char *path, char **words, char **environment) {
    long error = call(__NR_execve, (long)path, (long)words, (long)environment);
    if (error != -ENOEXEC) return error;
    char *name = words[0];
    words[-1] = "/bin/sh";
    words[0] = path;
    error = call(__NR_execve, (long)words[-1], (long)(words - 1), (long)environment);
    words[0] = name;
    return error;
}

static const char *search_path(char **environment) {
    for (char *entry; (entry = *environment++);) {
        int equal = 0;
        while (equal < 5 && entry[equal] == "PATH="[equal]) equal++;
        if (equal == 5) return entry + 5;
    }
    return "/bin:/usr/bin";
}

/* As execvp(3). */
static long search_and_execute(char **words, char **environment) {
    char path[PATH_MAX];
    long name_length = length_before(words[0], '/');
    if (words[0][name_length]) return execute(words[0], words, environment);
    long error = -ENOENT;
    for (const char *folder = search_path(environment);; folder++) {
        long length = length_before(folder, ':');
        if (length + name_length + 2 <= PATH_MAX) {
            char *end = path;
            for (long at = 0; at < length; at++) *end++ = folder[at];
            if (length) *end++ = '/';
            for (long at = 0; at <= name_length; at++) *end++ = words[0][at];
            if (execute(path, words, environment) == -EACCES) error = -EACCES;
        }
        folder += length;
        if (!*folder) return error;
    }
}

/* The stack has the number of arguments, the arguments, a null pointer and the environment. */
__attribute__((used)) static void launch(long *stack) {
    char **words = (char **)stack + 2;
    long version = call(__NR_landlock_create_ruleset, 0, 0, LANDLOCK_CREATE_RULESET_VERSION);
    /* Version 1 forbids moving a file to another folder. The probe notices that such a jail has no Landlock. */
    if (version >= 2 && enter_domain(version)) {
        say("the jail could not enter Landlock\n");
        call(__NR_exit, 126, 0, 0);
    }
    long error = search_and_execute(words, words + stack[0]);
    say("bwrap: execvp "); /* members without a launcher write this, and the log is part of the vote */
    say(words[0]);
    say(error == -ENOENT ? ": No such file or directory\n" : error == -EACCES ? ": Permission denied\n" : ": failed\n");
    call(__NR_exit, 127, 0, 0);
}

__asm__(".globl _start\n_start: mov %rsp, %rdi\ncall launch");
