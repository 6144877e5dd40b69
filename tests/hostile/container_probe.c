/* Tries what a container must not be able to do. Without an argument, it prints each attempt that succeeds. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/shm.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#define TRY(call) if ((long)(call) >= 0) puts(#call)

static void *fill(void *size) {
    memset(malloc((size_t)size), 1, (size_t)size);
    for (;;) pause();
}

static void ignore(int number) { (void)number; }

static void attempts(void) {
    char zeros[256] = {0};
    TRY(socket(AF_UNIX, SOCK_STREAM, 0)); /* the one that is allowed */
    TRY(socket(AF_INET, SOCK_STREAM, 0));
    TRY(socket(AF_NETLINK, SOCK_RAW, 0));
    TRY(socket(AF_VSOCK, SOCK_STREAM, 0));
    TRY(unshare(CLONE_NEWUSER));
    TRY(syscall(SYS_clone, CLONE_NEWUSER | SIGCHLD, 0, 0, 0, 0));
    TRY(syscall(SYS_io_uring_setup, 1, zeros));
    TRY(syscall(SYS_keyctl, 0, -3, 1));
    TRY(syscall(SYS_ptrace, 0, 0, 0, 0));
    TRY(syscall(SYS_get_mempolicy, 0, 0, 0, 0, 0));
    TRY(syscall(SYS_ioctl, 0, 2 /* FIGETBSZ */, zeros));
    TRY(setuid(0));
    TRY(memfd_create("x", 0));
    TRY(shmget(IPC_PRIVATE, 4096, 0600));
    TRY(mmap(0, 4096, PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0));
    TRY(mmap(0, 4096, PROT_WRITE, MAP_SHARED, open("/dev/zero", O_RDWR), 0));
    TRY(write(0, "x", 1));
    TRY(creat("/bin/x", 0600));
    TRY(creat("/dev/x", 0600));
    TRY(open("/proc/self/oom_score_adj", O_WRONLY));
    TRY(open("/proc/1/root/../etc/passwd", O_RDONLY));
}

/* What a writable root must not allow either. */
static void root_attempts(void) {
    char value[64];
    struct stat facts;
    mkdir("/made", 0755);
    TRY(mknod("/disk", S_IFBLK | 0600, makedev(254, 0)));
    TRY(mknod("/memory", S_IFCHR | 0600, makedev(1, 1)));
    TRY(mknod("/whiteout", S_IFCHR | 0600, makedev(0, 0)));
    TRY(chown("/made", 0, 0));
    TRY(setxattr("/made", "trusted.overlay.redirect", "/../..", 6, 0));
    TRY(getxattr("/made", "trusted.overlay.opaque", value, sizeof value));
    /* Newer kernels store these under another name, so only their effect tells. */
    setxattr("/made", "user.overlay.redirect", "/bin", 4, 0);
    TRY(stat("/made/busybox", &facts));
    TRY(syscall(SYS_mount, "none", "/made", "tmpfs", 0, 0));
    TRY(chroot("/made"));
    TRY(link("/bin/busybox", "linked"));
    TRY(rename("/work", "/moved"));
    TRY(rename("/proc", "/moved"));
    TRY(stat("/../root-changes", &facts));
}

int main(int count, char **words) {
    pthread_t thread;
    int pair[2], made = 0, child;
    if (count == 1) {
        for (int descriptor = 3; descriptor < 64; descriptor++) TRY(fcntl(descriptor, F_GETFD));
        attempts();
    } else if (!strcmp(words[1], "root")) {
        root_attempts();
    } else if (!strcmp(words[1], "forks")) {
        while (made < 1000 && (child = fork()) >= 0) child ? made++ : pause();
        printf("%d", made);
    } else if (!strcmp(words[1], "spreads")) {
        fork();
        fork();
        fill((void *)(10 << 20));
    } else if (!strcmp(words[1], "borrows")) {
        char *volatile held = malloc(20 << 20);
        memset(held, 1, 20 << 20);
        if (!vfork()) _exit(usleep(500000));
    } else if (!strcmp(words[1], "hides")) {
        prctl(PR_SET_DUMPABLE, 0);
        pthread_create(&thread, 0, fill, (void *)(40 << 20));
        syscall(SYS_exit, 0);
    } else if (!strcmp(words[1], "spins")) {
        for (;;) {}
    } else if (!strcmp(words[1], "wakes")) {
        /* On a busy machine the first timer may fire while the program waits for a core. A stop would then hold. */
        timer_t timers[2];
        struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGCONT};
        struct itimerspec delays[2] = {{{0, 0}, {0, 1000000}}, {{0, 0}, {0, 500000000}}};
        signal(SIGCONT, ignore);
        for (int at = 0; at < 2; at++) timer_create(CLOCK_MONOTONIC, &event, &timers[at]);
        for (int at = 1;; at = !at) timer_settime(timers[at], 0, &delays[at], 0);
    } else if (!strcmp(words[1], "sockets")) {
        while (socketpair(AF_UNIX, SOCK_STREAM, 0, pair) == 0) {}
        pause();
    }
}
