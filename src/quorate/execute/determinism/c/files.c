/* Opening files: the random devices, and the made-up files of /proc and /sys. */
#include "shim.h"

static const char *made_up(const char *path) {
    /* libffi reads it for its first callback, as in numba. The lengths of the real lines would change addresses. */
    if (!strcmp(path, "/proc/mounts"))
        return "tmpfs / tmpfs rw 0 0\n";
    /* libselinux reads it in most tools, and opens a further file if the provider's kernel has SELinux. That would
       change the numbers of later inodes. */
    if (!strcmp(path, "/proc/filesystems"))
        return "nodev\ttmpfs\n";
    for (const char *name = settings()->files; *name;) {
        const char *content = strchr(name, 0) + 1;
        if (!strcmp(name, path))
            return content;
        name = strchr(content, 0) + 1;
    }
    return NULL;
}

static long open_text(const char *content, int flags) {
    long file = nameless_file(flags & O_CLOEXEC);
    forget_former_file(file, "");
    KERNEL(pwrite64, file, content, strlen(content));
    return file;
}

/* Returns -EEXIST unless the file is missing. Opening one that exists may block, and so must not hold the lock. */
static long create_file(int folder, const char *path, int flags, mode_t mode) {
    HOLD_INODES;
    if (KERNEL(faccessat, folder, path, F_OK) != -ENOENT)
        return -EEXIST;
    long file = KERNEL(openat, folder, path, flags, mode);
    if (file >= 0) {
        forget_former_file(file, "");
        note_new_entry(folder, path);
    }
    return file;
}

int open_file(int folder, const char *path, int flags, mode_t mode, void *caller) {
    const char *content;
    if (!path)
        return with_errno(-EFAULT);
    if (!strcmp(path, "/dev/urandom") || !strcmp(path, "/dev/random")) /* see pinned_read() */
        return with_errno(KERNEL(openat, folder, "/dev/urandom", O_WRONLY | (flags & O_CLOEXEC)));
    if (!strncmp(path, "/proc/", 6) && (content = made_up(path)))
        return with_errno(open_text(content, flags));
    /* Without this file, DuckDB asks for no huge pages, and probes its hash tables more slowly. */
    if (!strcmp(path, "/sys/kernel/mm/transparent_hugepage/hpage_pmd_size") && !settings()->has_image)
        return with_errno(open_text("2097152\n", flags));
    bool is_replaced = flags & (O_TRUNC | O_EXCL);
    if (flags & O_CREAT)
        watch_name(folder, path, flags & O_TRUNC);
    long file = flags & O_CREAT ? create_file(folder, path, flags, mode) : -EEXIST;
    bool is_made = file != -EEXIST;
    if (!is_made)
        file = prepare_input(folder, path, &flags) ?: KERNEL(openat, folder, path, flags, mode);
    if (file >= 0 && (flags & O_TMPFILE) == O_TMPFILE)
        forget_former_file(file, "");
    if (is_replaced || is_made || file == -ENOENT)
        record(is_replaced ? 'W' : 'R', folder, path, caller);
    if (flags & O_CREAT && file == -ENOENT)
        record_missing_folder(folder, path, caller);
    else if (file == -ENOENT)
        observe_missing_path(path);
    bool is_written = (flags & O_ACCMODE) != O_RDONLY;
    if (file >= 0 && (is_made || flags & (O_DIRECTORY | O_PATH)))
        observe_path('P', folder, path);
    else if (file >= 0 && is_written && !is_replaced)
        observe_path('U', folder, path);
    if (file >= 0 && is_written)
        note_written(file);
    return with_errno(file);
}

static int pinned_open(const char *path, int flags, mode_t mode) {
    return open_file(AT_FDCWD, path, flags, mode, CALLER);
}

static int pinned_openat(int folder, const char *path, int flags, mode_t mode) {
    return open_file(folder, path, flags, mode, CALLER);
}

static int pinned_creat(const char *path, mode_t mode) {
    return open_file(AT_FDCWD, path, O_WRONLY | O_CREAT | O_TRUNC, mode, CALLER);
}

ON_LOAD void begin(void) {
    redirect("open", pinned_open);
    redirect("creat", pinned_creat);
    redirect("openat", pinned_openat);
}
