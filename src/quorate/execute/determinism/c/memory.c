/* The heap and all mappings lie at fixed addresses. Each thread fills a region of its own from the bottom, so its
   addresses do not depend on what others map or unmap meanwhile. */
#include "shim.h"

#include <malloc.h>

#define REGION_BYTES (1L << 37)
#define REGION_COUNT 256
#define SKIP_BYTES (16L << 20)
#define ARENA_BYTES (HUGE_PAGE / 2)
#define SMALL_ARENA_COUNT 2

PER_THREAD long region = MAPPINGS;
static PER_THREAD long used_bytes;

long new_region(void) {
    static _Atomic unsigned count;
    /* A heap that happens to begin on a multiple of 64 MiB would make malloc put another thread's heap behind it. */
    return MAPPINGS + (1 + count++ % (REGION_COUNT - 1)) * REGION_BYTES + HUGE_PAGE;
}

static long map_in_region(size_t size, int rights, int flags, int file, off_t offset) {
    for (int tries = 0; size < REGION_BYTES / 2 && tries < REGION_BYTES / SKIP_BYTES; tries++) {
        long start = size % HUGE_PAGE ? used_bytes : roundup(used_bytes, HUGE_PAGE);
        if (start + size > REGION_BYTES)
            start = 0;
        long result = KERNEL(mmap, region + start, size, rights, flags | MAP_FIXED_NOREPLACE, file, offset);
        if (result >= 0)
            used_bytes = start + roundup(size, PAGE);
        if (result != -EEXIST)
            return result;
        used_bytes = start + SKIP_BYTES;
    }
    return KERNEL(mmap, NULL, size, rights, flags, file, offset);
}

static long map(long address, size_t size, int rights, int flags, int file, off_t offset) {
    if (flags & (MAP_FIXED | MAP_FIXED_NOREPLACE | MAP_32BIT))
        return KERNEL(mmap, address, size, rights, flags, file, offset);
    if (flags & MAP_SHARED) { /* an emulator would reserve the place with shared memory, which the jail refuses */
        long place = map(address, size, PROT_NONE, ANONYMOUS, -1, 0);
        long result = place < 0 ? place : KERNEL(mmap, place, size, rights, flags | MAP_FIXED, file, offset);
        if (result != place)
            KERNEL(munmap, place, size);
        return result;
    }
    long hinted = address ? KERNEL(mmap, address, size, rights, flags | MAP_FIXED_NOREPLACE, file, offset) : -1;
    if (hinted == address) {
        if (address == region + used_bytes)
            used_bytes += roundup(size, PAGE);
        return address;
    }
    if (hinted >= 0) /* an emulator does not know the flag */
        KERNEL(munmap, hinted, size);
    return map_in_region(size, rights, flags, file, offset);
}

/* Python keeps its small objects in arenas. Two of them fill a huge page, which takes one fault instead of 512. Only
   the first thread of the script's own process gets such pairs, and only once it has outgrown Python's start, so a job
   holds at most one huge page that it does not use. The addresses are the same if the kernel gives no huge pages. */
static long map_arena(void) {
    static long spare, count;
    long arena = spare;
    spare = 0;
    if (arena)
        return arena;
    if (count++ < SMALL_ARENA_COUNT)
        return map_in_region(ARENA_BYTES, WRITABLE, ANONYMOUS, -1, 0);
    if ((arena = map_in_region(HUGE_PAGE, WRITABLE, ANONYMOUS, -1, 0)) >= 0) {
        KERNEL(madvise, arena, HUGE_PAGE, MADV_HUGEPAGE);
        spare = arena + ARENA_BYTES;
    }
    return arena;
}

/* The jail refuses shared memory without a file, because nobody could count it. */
static long pinned_mmap(long address, size_t size, int rights, int flags, int file, off_t offset) {
    bool is_arena = !address && size == ARENA_BYTES && rights == WRITABLE && flags == ANONYMOUS;
    if (is_arena && is_interpreter(CALLER) && is_main_process && !is_side_thread && !settings()->has_image)
        return with_errno(map_arena());
    if (!(flags & MAP_SHARED && flags & MAP_ANONYMOUS))
        return with_errno(map(address, size, rights, flags, file, offset));
    if ((file = nameless_file(O_CLOEXEC)) < 0)
        return with_errno(file);
    long result = KERNEL(ftruncate, file, size) ?: map(address, size, rights, flags & ~MAP_ANONYMOUS, file, 0);
    KERNEL(close, file);
    return with_errno(result);
}

static long pinned_mremap(long address, size_t size, size_t new_size, int flags, long target) {
    if (flags != MREMAP_MAYMOVE)
        return with_errno(KERNEL(mremap, address, size, new_size, flags, flags & MREMAP_FIXED ? target : 0));
    long result = KERNEL(mremap, address, size, new_size);
    if (result >= 0 && address >= region && address < region + used_bytes)
        used_bytes = MAX(used_bytes, address - region + (long)roundup(new_size, PAGE));
    if (result == -ENOMEM && (target = map_in_region(new_size, PROT_NONE, ANONYMOUS, -1, 0)) >= 0) {
        result = KERNEL(mremap, address, size, new_size, flags | MREMAP_FIXED, target);
        if (result < 0)
            KERNEL(munmap, target, new_size);
    }
    return with_errno(result);
}

static long pinned_sbrk(long change) {
    static long end = HEAP;
    if (change < HEAP - end || change > MAPPINGS - end)
        return with_errno(-ENOMEM);
    long mapped = roundup(end, PAGE);
    long wanted = roundup(end + change, PAGE);
    if (wanted > mapped && KERNEL(mmap, mapped, wanted - mapped, WRITABLE, ANONYMOUS | MAP_FIXED_NOREPLACE, -1) < 0)
        return with_errno(-ENOMEM);
    if (wanted < mapped)
        KERNEL(munmap, wanted, mapped - wanted);
    end += change;
    return end - change;
}

/* It comes first, because a heap that is in use cannot move. */
__attribute__((constructor(101))) static void begin(void) {
    if (!mallinfo().arena)
        redirect("sbrk", pinned_sbrk);
    redirect("mmap", pinned_mmap);
    redirect("mremap", pinned_mremap);
    mallopt(M_ARENA_MAX, 8 * (1 + settings()->cores)); /* or malloc would count the real cores */
}
