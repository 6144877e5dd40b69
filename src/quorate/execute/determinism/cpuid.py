"""Turns each `cpuid` of a file into an invalid instruction, which `c/processor.c` answers.

It reads files of strangers, so it runs in the jail, and imports nothing of Quorate. Files change in place.
"""

from __future__ import annotations

import bisect
import mmap
import os
import shutil
import struct
from array import array
from collections.abc import Iterator
from pathlib import Path

from iced_x86 import Decoder, Instruction, Mnemonic, OpKind, Register  # type: ignore[import-not-found,unused-ignore]

CPUID = b"\x0f\xa2"
TRAP = b"\x0f\x0a"
SYSTEM_LOADER = "ld-linux-x86-64.so.2"
"""Commands without pins start with it. So it stays as it is, and `c/loader.c` takes a rewritten copy."""
PINNED_LOADER = "ld-pinned.so"
NEAR_BYTES = 256
NEAR_INSTRUCTIONS = 6
USUAL_NAMES = "MOV MOVSXD MOVZX LEA XCHG XOR AND OR ADD SUB SHL SHR CMP TEST BT PUSH POP CPUID RET JE JNE JB JL SETNE"
USUAL = {getattr(Mnemonic, name) for name in USUAL_NAMES.split()}

# elf(5), and the Linux Standard Base for .eh_frame_hdr
ELF_64 = b"\x7fELF\x02\x01"
ET_DYN = 3
EM_X86_64 = 62
SHF_EXECINSTR = 4
DT_FLAGS_1 = 0x6FFFFFFB
DF_1_PIE = 0x08000000
SORTED_TABLE = b"\x01\x1b\x03\x3b"


class ElfFile:
    def __init__(self, data: mmap.mmap) -> None:
        self.data = data
        self.type, self.machine, table, count, names = struct.unpack_from("<HH20xQ12xHH", data, 16)
        headers = [struct.unpack_from("<I4xQQQQ", data, table + 64 * index) for index in range(count)]
        self.sections: dict[bytes, tuple[int, int, int]] = {}
        self.code: list[tuple[int, int, int]] = []
        for name, flags, address, offset, size in headers:
            at = headers[names][3] + name
            self.sections[data[at : at + 32].partition(b"\0")[0]] = (address, offset, size)
            if flags & SHF_EXECINSTR:
                self.code.append((address, offset, size))
        unwind = self.section(b".eh_frame_hdr")
        rows = array("i", unwind[12:] if unwind.startswith(SORTED_TABLE) else b"")
        rows = rows[: 2 * int.from_bytes(unwind[8:12], "little")]
        self._starts, self._frames = rows[::2], rows[1::2]

    def section(self, name: bytes) -> bytes:
        _, offset, size = self.sections.get(name, (0, 0, 0))
        return self.data[offset : offset + size]

    def gets_answers(self) -> bool:
        """A static program starts without our loader, and Go takes the signal for itself."""
        if self.machine != EM_X86_64 or b".go.buildinfo" in self.sections:
            return False
        flags = dict(struct.iter_unpack("<QQ", self.section(b".dynamic"))).get(DT_FLAGS_1, 0)
        return b".interp" in self.sections or (self.type == ET_DYN and not flags & DF_1_PIE)

    def function_before(self, address: int) -> range:
        """The last function of the unwind table that begins at or before `address`."""
        base = self.sections.get(b".eh_frame_hdr", (0,))[0]
        index = bisect.bisect_right(self._starts, address - base) - 1
        if index < 0:
            return range(0)
        frames, offset, _ = self.sections[b".eh_frame"]
        (size,) = struct.unpack_from("<12xI", self.data, base + self._frames[index] - frames + offset)
        return range(base + self._starts[index], base + self._starts[index] + size)


def sites(elf: ElfFile) -> Iterator[int]:
    """The two bytes also occur inside other instructions, so functions are decoded from their start."""
    for address, offset, size in elf.code:
        shift = address - offset
        last_in_function = {}
        at = offset - 1
        while (at := elf.data.find(CPUID, at + 1, offset + size)) >= 0:
            function = elf.function_before(at + shift)
            if at + shift in function:
                last_in_function[function.start - shift] = at
            elif is_assembly(elf.data, max(offset, function.stop - shift, at - NEAR_BYTES), at):
                yield at
        for start, last in last_in_function.items():
            steps = Decoder(64, elf.data[start : last + len(CPUID)], ip=start)
            yield from (step.next_ip - len(CPUID) for step in steps if step.mnemonic == Mnemonic.CPUID)


def is_assembly(data: mmap.mmap, start: int, at: int) -> bool:
    """Between known functions lie hand-written code and tables of constants. A changed constant would give wrong
    answers, so the neighbours must look like those of a `cpuid`."""
    before = list(Decoder(64, data[start : at + len(CPUID)]))[-NEAR_INSTRUCTIONS:]
    after = list(Decoder(64, data[at : at + NEAR_BYTES]))[:3]
    if before[-1].mnemonic != Mnemonic.CPUID:
        return False
    while any(step.mnemonic == Mnemonic.RET for step in before):
        del before[0]  # it belongs to another function
    return any(
        sets_leaf(step) and all(other.mnemonic in USUAL for other in before[index:] + after)
        for index, step in enumerate(before)
    )


def sets_leaf(step: Instruction) -> bool:
    if step.op0_register not in (Register.EAX, Register.RAX):
        return False
    if step.mnemonic == Mnemonic.XOR:
        return bool(step.op0_register == step.op1_register)
    is_no_leaf = step.op1_kind == OpKind.IMMEDIATE32 and step.immediate32 & 0x3FFFFF00
    return bool(step.mnemonic == Mnemonic.MOV and step.len <= 7 and not is_no_leaf)


def sites_in(path: Path) -> list[int]:
    with path.open("rb", buffering=0) as file:
        if file.read(len(ELF_64)) != ELF_64:
            return []
        with mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY) as data:
            try:
                elf = ElfFile(data)
                return list(sites(elf)) if elf.gets_answers() else []
            except (struct.error, LookupError, ValueError, OverflowError):
                return []  # some wheels carry broken files for their own tests


def rewrite(path: str) -> int:
    """Returns the number of instructions that it has changed."""
    target = Path(path)
    if target.name == SYSTEM_LOADER:
        target = Path(shutil.copy(target, target.with_name(PINNED_LOADER)))
    if found := sites_in(target):
        mode = target.stat().st_mode
        target.chmod(0o600 | mode)
        with target.open("r+b") as file:
            for at in found:
                os.pwrite(file.fileno(), TRAP, at)
        target.chmod(mode)
    return len(found)
