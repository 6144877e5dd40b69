/* Takes the loader's place in an emulated jail. The kernel starts it before each program that a job executes, and it
   executes that program again under qemu. There it finds the emulated processor, and goes on as the usual loader. */
#include "loader.c"

#include <cpuid.h>

#define EMULATED_NAME 0x6c756d65 /* "emul" */

__attribute__((naked)) void start_emulated(void) {
    __asm__("mov %rsp, %rdi; call begin_emulated");
}

/* qemu opens the program by this path. /proc/self/exe would then be qemu itself. */
static char program[4096];

__attribute__((used)) static void begin_emulated(long *stack) {
    unsigned name, unused;
    __cpuid(0x80000002, name, unused, unused, unused);
    long count = stack[0];
    char **arguments = (char **)stack + 1;
    char **environment = arguments + count + 1;
    if (name == EMULATED_NAME) {
        while (*environment++)
            continue;
        for (long *pair = (long *)environment; pair[0] != AT_NULL; pair += 2)
            if (pair[0] == AT_ENTRY && pair[1] == (long)start_emulated)
                pair[1] = (long)_start;
        begin(stack);
    }
    checked(KERNEL(readlinkat, AT_FDCWD, "/proc/self/exe", program, sizeof program - 1));
    char *words[count + 6];
    words[0] = QEMU;
    words[1] = "-cpu";
    words[2] = PROCESSOR;
    words[3] = "-0";
    words[4] = arguments[0];
    words[5] = program;
    for (long index = 1; index <= count; index++)
        ((char *volatile *)words)[5 + index] = arguments[index];
    checked(KERNEL(execve, QEMU, words, environment));
}
