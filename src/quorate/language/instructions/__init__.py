"""One function per opcode. Each takes its operands, charges its cycles, operates, and sets the program counter."""
