/* What stat says of a file. Inodes are numbered in the order in which the job meets them. A file's time is the one that
   the job has set, or else that of its last opening for writing, or else the job's start. */
#include "shim.h"

#include <sys/sysmacros.h>
#include <sys/time.h>
#include <utime.h>

/* The files below /usr/local keep this time (`native/jailed_local.py`). Python 3.6 compares it with its .pyc files. */
#define PACKAGE_TIME_S 1000000002
#define FIRST_INODE 1000
#define GUEST_ID 1000

static uint64_t identity_of(dev_t device, ino_t inode) {
    return (device * 0x9e3779b97f4a7c15 + inode) | 1UL << 63;
}

/* NULL for a new file if the table is nearly full, or the file is not `is_wanted`. */
static struct inode *find_inode(uint64_t identity, bool is_wanted) {
    HOLD_INODES;
    struct job *shared = job();
    for (uint64_t at = identity * 0x9e3779b97f4a7c15 >> 32;; at++) {
        struct inode *inode = shared->inodes + at % COUNT(shared->inodes);
        if (!inode->identity && (!is_wanted || shared->inode_count >= COUNT(shared->inodes) * 7 / 8))
            return NULL;
        atomic_compare_exchange_strong(&inode->identity, &(uint64_t){0}, identity);
        if (inode->identity != identity)
            continue;
        if (!inode->number && (!is_wanted || shared->inode_count >= COUNT(shared->inodes) * 7 / 8))
            return NULL; /* it was forgotten */
        if (!inode->number)
            inode->number = FIRST_INODE + call_inode_offset + shared->inode_count++;
        return inode;
    }
}

uint64_t inode_number(dev_t device, ino_t inode, bool is_wanted) {
    struct inode *found = find_inode(identity_of(device, inode), is_wanted);
    return found ? found->number : identity_of(device, inode);
}

struct inode *inode_of(const struct stat *real, bool is_wanted) {
    return find_inode(identity_of(real->st_dev, real->st_ino), is_wanted);
}

void forget_inode(const struct stat *real) {
    struct inode *inode = inode_of(real, false);
    if (inode)
        inode->number = inode->written_ns = 0;
}

void note_written(int file) {
    struct stat status;
    if (KERNEL(fstat, file, &status))
        return;
    HOLD_INODES; /* of two writers, the later time must stay */
    struct inode *inode = inode_of(&status, true);
    if (inode)
        inode->written_ns = tick(MICROSECOND) + job()->wall_lead_ns;
}

int64_t written_ns(const struct stat *real) {
    struct inode *inode = find_inode(identity_of(real->st_dev, real->st_ino), true);
    return inode ? inode->written_ns : 0;
}

static struct timespec own_time(struct timespec stored, struct timespec otherwise) {
    bool is_own = stored.tv_sec > SHIFT_S / 2 && stored.tv_sec != settings()->started_ns / SECOND;
    return is_own ? (struct timespec){stored.tv_sec - SHIFT_S, stored.tv_nsec} : otherwise;
}

static void pin(int folder, const char *path, struct stat *status) {
    struct inode *inode = find_inode(identity_of(status->st_dev, status->st_ino), true);
    bool is_input = inode && inode->input_mode;
    bool is_archived = is_from_archive(status);
    bool is_writable = !is_input && !is_archived && is_scratch(status->st_dev);
    bool is_folder = S_ISDIR(status->st_mode);
    int64_t changed_ns = is_writable && is_folder ? folder_changed_ns(folder, path, status) : written_ns(status);
    status->st_ctim = from_ns(settings()->started_ns + changed_ns);
    if (call_started_ns) /* a service's state has no times, and an old one would make browsers keep a changed file */
        status->st_ctim = from_ns(call_started_ns + (is_writable && is_folder ? changed_ns : 0));
    bool is_of_package = !settings()->has_image && !is_writable && status->st_mtim.tv_sec == PACKAGE_TIME_S;
    if (is_input) {
        status->st_mode = inode->input_mode;
        status->st_mtim = status->st_atim = status->st_ctim;
    } else if (!is_archived && !is_of_package)
        status->st_mtim = own_time(status->st_mtim, status->st_ctim);
    status->st_atim = is_input ? status->st_atim : own_time(status->st_atim, status->st_mtim);
    status->st_ino = inode_number(status->st_dev, status->st_ino, true);
    status->st_dev = 1;
    status->st_uid = GUEST_ID;
    status->st_gid = GUEST_ID;
    status->st_nlink = !is_writable ? 1 : is_folder ? count_folder_links(folder, path) : status->st_nlink;
    status->st_size = is_folder ? PAGE : status->st_size;
    status->st_blksize = PAGE;
    status->st_blocks = roundup(status->st_size, PAGE) / 512;
}

static int get_status(int folder, const char *path, struct stat *status, int flags, void *caller) {
    long result = KERNEL(newfstatat, folder, path, status, flags);
    bool may_be_input = !result && path && *path && !S_ISDIR(status->st_mode);
    /* The link may be that of an input, which another process has replaced since. */
    if (may_be_input && !find_input(folder, path, flags, status) && S_ISLNK(status->st_mode))
        result = KERNEL(newfstatat, folder, path, status, flags);
    if (!result) {
        pin(folder, path, status);
    } else if (result == -ENOENT) {
        take_clock_request(path);
        take_link_request(path);
    }
    return record_if_missing(result, folder, path, caller);
}

/* Programs that were built before glibc 2.33 call the form with a version. */
#define STATUS(name, folder, path, flags, ...) \
    static int pinned_##name(__VA_ARGS__) { \
        return get_status(folder, path, status, flags, CALLER); \
    } \
    static int versioned_##name(int version, __VA_ARGS__) { \
        return get_status(folder, path, status, flags, CALLER); \
    }
STATUS(stat, AT_FDCWD, path, 0, const char *path, struct stat *status)
STATUS(lstat, AT_FDCWD, path, AT_SYMLINK_NOFOLLOW, const char *path, struct stat *status)
STATUS(fstat, MAX(file, -1), "", AT_EMPTY_PATH, int file, struct stat *status)
STATUS(fstatat, folder, path, flags, int folder, const char *path, struct stat *status, int flags)

int pinned_statx(int folder, const char *path, int flags, unsigned mask, struct statx *status) {
    struct stat plain;
    if (get_status(folder, path, &plain, flags & ~AT_STATX_SYNC_TYPE, CALLER))
        return -1;
    if (!status)
        return with_errno(-EFAULT);
    *status = (struct statx){
        .stx_mask = STATX_BASIC_STATS,
        .stx_blksize = plain.st_blksize,
        .stx_nlink = plain.st_nlink,
        .stx_uid = plain.st_uid,
        .stx_gid = plain.st_gid,
        .stx_mode = plain.st_mode,
        .stx_ino = plain.st_ino,
        .stx_size = plain.st_size,
        .stx_blocks = plain.st_blocks,
        .stx_atime = {.tv_sec = plain.st_atim.tv_sec, .tv_nsec = plain.st_atim.tv_nsec},
        .stx_ctime = {.tv_sec = plain.st_ctim.tv_sec, .tv_nsec = plain.st_ctim.tv_nsec},
        .stx_mtime = {.tv_sec = plain.st_mtim.tv_sec, .tv_nsec = plain.st_mtim.tv_nsec},
        .stx_rdev_major = major(plain.st_rdev),
        .stx_rdev_minor = minor(plain.st_rdev),
        .stx_dev_minor = plain.st_dev,
    };
    return 0;
}

EXPORT int utimensat(int folder, const char *path, const struct timespec times[2], int flags) {
    /* The starter sets the time of each file. With a tick for that, the clock would count files that nobody reads. */
    bool reads_clock = !times || times[0].tv_nsec == UTIME_NOW || times[1].tv_nsec == UTIME_NOW;
    struct timespec now = {0};
    if (reads_clock || settings()->has_image)
        now = from_ns(settings()->started_ns + tick(MICROSECOND) + job()->wall_lead_ns);
    struct timespec stored[2];
    for (int index = 0; index < 2; index++) {
        stored[index] = times && times[index].tv_nsec != UTIME_NOW ? times[index] : now;
        if (settings()->has_image) /* each file system would cut a date beyond these at a limit of its own */
            stored[index].tv_sec = MAX(1 - SHIFT_S / 2, MIN(stored[index].tv_sec, MAX(SHIFT_S / 2, now.tv_sec)));
        stored[index].tv_sec += SHIFT_S;
    }
    struct stat real;
    struct inode *input = find_input(folder, path, flags, &real);
    if (input && stored[1].tv_nsec != UTIME_OMIT)
        input->written_ns = (stored[1].tv_sec - SHIFT_S) * SECOND + stored[1].tv_nsec - settings()->started_ns;
    return input ? 0 : with_errno(KERNEL(utimensat, folder, path, stored, flags));
}

EXPORT int futimens(int file, const struct timespec times[2]) {
    return utimensat(file, NULL, times, 0);
}

EXPORT int utimes(const char *path, const struct timeval times[2]) {
    struct timespec exact[2];
    for (int index = 0; times && index < 2; index++)
        TIMEVAL_TO_TIMESPEC(times + index, exact + index);
    return utimensat(AT_FDCWD, path, times ? exact : NULL, 0);
}

EXPORT int utime(const char *path, const struct utimbuf *times) {
    return utimes(path, times ? (struct timeval[]){{times->actime, 0}, {times->modtime, 0}} : NULL);
}

ON_LOAD void begin(void) {
    redirect("stat", pinned_stat);
    redirect("lstat", pinned_lstat);
    redirect("fstat", pinned_fstat);
    redirect("fstatat", pinned_fstatat);
    redirect("statx", pinned_statx);
    redirect("__xstat", versioned_stat);
    redirect("__lxstat", versioned_lstat);
    redirect("__fxstat", versioned_fstat);
    redirect("__fxstatat", versioned_fstatat);
}
