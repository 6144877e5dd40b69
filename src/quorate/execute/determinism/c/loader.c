/* Takes the place of glibc's ld.so, so the kernel starts it before any code of a program. It answers `cpuid` from then
   on, puts program, stack and libraries at fixed addresses, and starts the real ld.so. It has no C library.

   Without randomisation, addresses still differ between kernels. They show in id(), in the order of a set of objects,
   and in the seeds of Rust's hash tables. The first stack is described in the System V ABI for AMD64, section 3.4. */
#include "kernel.h"

#include <elf.h>
#include <sys/resource.h>

#define REAL_LOADER "/lib64/ld-pinned.so"
#define STACK_BYTES_MAX (1UL << 30)
#define SIGNAL_STACK_BYTES 12288

static long next_library = LIBRARIES;

static long checked(long result) {
    static const char message[] = "the program cannot be loaded at fixed addresses\n";
    if (result < 0) {
        KERNEL(write, 2, message, sizeof message - 1);
        KERNEL(exit_group, 127);
    }
    return result;
}

/* Stands for the system call mmap in ld.so, and keeps the same registers. */
__attribute__((naked)) static void map_library(void) {
    __asm__("  push %%rdi\n"
            "  test %%rdi, %%rdi\n"
            "  jnz 1f\n"
            "  lea 4095(%%rsi), %%rdi\n"
            "  and $-4096, %%rdi\n"
            "  lock xadd %%rdi, %0\n"
            "1:mov $9, %%eax\n"
            "  syscall\n"
            "  pop %%rdi\n"
            "  ret"
            : "+m"(next_library));
}

/* ld.so has no hook for this. Its build is pinned, and its `mov $9, %eax; syscall` lies near the end. */
static void redirect_mmap(uint8_t *code, long size) {
    uint8_t *at = code + size - 8;
    while (*(uint64_t *)at << 8 != 0x050f00000009b800)
        checked(--at - code);
    checked(KERNEL(mprotect, code, size, WRITABLE));
    at[0] = 0xe8; /* call */
    *(int32_t *)(at + 1) = (uint8_t *)map_library - (at + 5);
    *(uint16_t *)(at + 5) = 0x9066; /* nop */
    checked(KERNEL(mprotect, code, size, PROT_READ | PROT_EXEC));
}

static void map_segment(long file, long base, const Elf64_Phdr *segment) {
    long start = base + segment->p_vaddr;
    long skipped = start % PAGE;
    long filled = start + segment->p_filesz;
    long zeros = roundup(filled, PAGE);
    long end = roundup(start + segment->p_memsz, PAGE);
    int rights = PROT_READ | (segment->p_flags & PF_W ? PROT_WRITE : 0) | (segment->p_flags & PF_X ? PROT_EXEC : 0);
    start -= skipped;
    if (zeros > start)
        checked(KERNEL(mmap, start, zeros - start, rights, MAP_PRIVATE | MAP_FIXED, file, segment->p_offset - skipped));
    if (end > zeros)
        checked(KERNEL(mmap, zeros, end - zeros, rights, ANONYMOUS | MAP_FIXED, -1));
    while (segment->p_memsz > segment->p_filesz && filled < zeros)
        *(char *)filled++ = 0;
    next_library = MAX(next_library, end);
}

/* Returns the base address, or 0 for a program that names its own addresses. */
static long load(const char *path, Elf64_Ehdr *header, bool is_loader) {
    long file = checked(KERNEL(openat, AT_FDCWD, path, O_RDONLY));
    checked(KERNEL(pread64, file, header, sizeof *header));
    Elf64_Phdr segments[header->e_phnum];
    checked(KERNEL(pread64, file, segments, sizeof segments, header->e_phoff));
    long base = header->e_type == ET_DYN ? roundup(next_library, HUGE_PAGE) : 0;
    for (Elf64_Phdr *segment = segments; base && segment < segments + header->e_phnum; segment++) {
        if (segment->p_type != PT_LOAD)
            continue;
        map_segment(file, base, segment);
        if (is_loader && segment->p_flags & PF_X)
            redirect_mmap((uint8_t *)base + segment->p_vaddr, segment->p_filesz);
    }
    KERNEL(close, file);
    return base;
}

static long *new_stack(long words) {
    struct rlimit limit;
    checked(KERNEL(prlimit64, 0, RLIMIT_STACK, NULL, &limit));
    long size = roundup(MIN(limit.rlim_cur, STACK_BYTES_MAX), PAGE);
    checked(KERNEL(mmap, STACK_TOP - size, size, WRITABLE, ANONYMOUS | MAP_FIXED | MAP_GROWSDOWN | MAP_STACK, -1));
    return (long *)STACK_TOP - roundup(words, 2);
}

static bool is_name_before(const char *one, const char *other) {
    while (*one == *other && *one && *one != '=') {
        one++;
        other++;
    }
    return *one < *other;
}

/* An emulator hands the variables over in another order. Returns their number. */
static long sort_environment(char **entries) {
    long count = 0;
    for (char *entry; (entry = entries[count]); count++) {
        long at = count;
        for (; at && is_name_before(entry, entries[at - 1]); at--)
            entries[at] = entries[at - 1];
        entries[at] = entry;
    }
    return count;
}

__attribute__((naked)) void _start(void) {
    __asm__("mov %rsp, %rdi; call begin");
}

__attribute__((used)) static void begin(long *stack) {
    /* The vDSO is not among them: it differs between kernels, and it would tell the real time. */
    static const int KEPT[] = {AT_PHDR, AT_PHENT, AT_PHNUM,  AT_PAGESZ, AT_BASE,   AT_ENTRY,  AT_UID,        AT_EUID,
                               AT_GID,  AT_EGID,  AT_CLKTCK, AT_SECURE, AT_RANDOM, AT_EXECFN, AT_MINSIGSTKSZ};
    static long values[AT_MINSIGSTKSZ + 1];
    long words = stack[0] + 3 + sort_environment((char **)stack + stack[0] + 2);
    for (long *pair = stack + words; pair[0] != AT_NULL; pair += 2)
        if (pair[0] < AT_MINSIGSTKSZ)
            values[pair[0]] = pair[1];
    values[AT_MINSIGSTKSZ] = SIGNAL_STACK_BYTES;

    Elf64_Ehdr loader, program;
    values[AT_BASE] = load(REAL_LOADER, &loader, true);
    if (values[AT_ENTRY] == (long)_start) { /* ld.so itself is the program, as under ldd */
        values[AT_ENTRY] = values[AT_BASE] + loader.e_entry;
    } else {
        long entry = load("/proc/self/exe", &program, false) + program.e_entry;
        values[AT_PHDR] += entry - values[AT_ENTRY];
        values[AT_ENTRY] = entry;
    }
    answer_cpuid();

    long *moved = new_stack(words + 2 * COUNT(KEPT) + 2);
    for (long index = 0; index < words; index++)
        moved[index] = stack[index];
    for (size_t index = 0; index < COUNT(KEPT); index++) {
        moved[words++] = KEPT[index];
        moved[words++] = values[KEPT[index]];
    }
    __asm__ volatile("mov %0, %%rsp; jmp *%1" : : "r"(moved), "r"(values[AT_BASE] + loader.e_entry) : "memory");
}
