/* One made-up processor: a Haswell without RDRAND. cpuid.py has turned each `cpuid` into an invalid instruction, and
   the handler of SIGILL answers it. The leaves are those of Intel's manual, volume 2A. */
#include "kernel.h"

#define TRAP 0x0a0f
#define ANY UINT32_MAX
#define SA_RESTORER 0x04000000
/* The real `xsave` writes here, so it is the size of the largest processor, with AVX-512 and AMX. */
#define XSAVE_BYTES 0x2b00

static const struct leaf {
    uint32_t number, subleaf, eax, ebx, ecx, edx;
} LEAVES[] = {
    {0, ANY, 13, 0x756e6547, 0x6c65746e, 0x49656e69},   /* GenuineIntel */
    {1, ANY, 0x306c3, 0x10800, 0x3ed83203, 0x078bfbff}, /* up to AVX, FMA, F16C, AES and PCLMULQDQ */
    {2, ANY, 0xff01, 0, 0, 0},                          /* the caches are in leaf 4 */
    {4, 0, 0x121, 0x1c0003f, 63, 0},                    /* 32 KiB for data */
    {4, 1, 0x122, 0x1c0003f, 63, 0},                    /* 32 KiB for code */
    {4, 2, 0x143, 0x1c0003f, 511, 0},                   /* 256 KiB */
    {4, 3, 0x163, 0x3c0003f, 8191, 0},                  /* 8 MiB */
    {7, 0, 0, 0x128, 0, 0},                             /* BMI1, AVX2, BMI2 */
    {11, 0, 0, 1, 0x100, 0},                            /* one thread in a core */
    {11, 1, 0, 1, 0x201, 0},                            /* one core in a package */
    {13, 0, 7, XSAVE_BYTES, XSAVE_BYTES, 0},
    {13, 2, 256, 576, 0, 0},
    {0x80000000, ANY, 0x80000008, 0, 0, 0},
    {0x80000001, ANY, 0, 0, 0x21, 0x20100800},          /* LAHF, LZCNT, 64 bits */
    {0x80000002, ANY, 0x2d363878, 0x762d3436, 0x33, 0}, /* the name: x86-64-v3 */
    {0x80000006, ANY, 0, 0, 0x01006040, 0},
    {0x80000008, ANY, 0x3027, 0, 0, 0},
};

/* What the program wants to happen on an instruction that is really invalid. */
struct sigaction own_sigill;

__attribute__((naked)) static void return_from_signal(void) {
    __asm__("movq $15, %rax; syscall");
}

static void set_handler(void *handler) {
    long action[] = {(long)handler, SA_SIGINFO | SA_NODEFER | SA_RESTORER, (long)return_from_signal, 0};
    KERNEL(rt_sigaction, SIGILL, action, NULL, sizeof(long));
}

static void answer(greg_t *registers) {
    uint32_t number = registers[REG_RAX];
    uint32_t subleaf = registers[REG_RCX];
    struct leaf found = {0};
    for (const struct leaf *leaf = LEAVES; leaf < LEAVES + COUNT(LEAVES); leaf++)
        if (leaf->number == number && (leaf->subleaf == ANY || leaf->subleaf == subleaf))
            found = *leaf;
    registers[REG_RAX] = found.eax;
    registers[REG_RBX] = found.ebx;
    registers[REG_RCX] = found.ecx;
    registers[REG_RDX] = found.edx;
    registers[REG_RIP] += 2;
}

/* qemu 7 enters a handler with a misaligned stack. */
__attribute__((force_align_arg_pointer)) static void on_sigill(int number, siginfo_t *info, void *context) {
    greg_t *registers = ((ucontext_t *)context)->uc_mcontext.gregs;
    struct sigaction own = own_sigill;
    if (*(uint16_t *)registers[REG_RIP] == TRAP) {
        answer(registers);
    } else if (own.sa_handler == SIG_DFL || own.sa_handler == SIG_IGN) {
        set_handler(SIG_DFL);
        KERNEL(kill, KERNEL(getpid, 0), SIGILL);
    } else {
        if (own.sa_flags & SA_RESETHAND)
            own_sigill.sa_handler = SIG_DFL;
        own.sa_sigaction(number, info, context);
    }
}

void answer_cpuid(void) {
    long only_sigill = 1L << (SIGILL - 1);
    set_handler(on_sigill);
    KERNEL(rt_sigprocmask, SIG_UNBLOCK, &only_sigill, NULL, sizeof(long));
}
