"""Prints vectors for an engine's behaviour, with the ends that this build gives them.

    python scripts/engine_vectors.py NAME

`execute/wasm/behaviour.json` is what release 0.2.0 printed. It is never written again: a new behaviour gets a new file.
"""

from __future__ import annotations

import asyncio
import itertools
import struct
import sys
from collections.abc import Iterator

import msgspec
import wasmtime

from quorate.crypto.digests import blob_digest
from quorate.errors import MalformedModule
from quorate.execute.contract_wasm import abi as contract_abi
from quorate.execute.contract_wasm.declaration import declare
from quorate.execute.contracts.outcomes import arguments_value
from quorate.execute.engine import COMMAND, CONTRACT
from quorate.execute.kinds.contract import empty_world
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.pool import WorkerPool
from quorate.execute.wasm.admission import validate
from quorate.execute.wasm.engine_fingerprint import EngineVector, EngineVectors, ends_on
from quorate.execute.wasm.settings import SETTINGS
from quorate.execute.wasm.wasi.abi import CALL_SIGNATURES, MODULE
from quorate.language.state import ContractState
from quorate.model.contracts.contract import FunctionSignature
from quorate.model.contracts.contract_declaration import Declaration
from quorate.model.serialization.codec import encode
from quorate.model.units import Digest

# Numbers. The opcodes are found by asking the validator, so none is forgotten. Each runs on all pairs of ten operands.

I32, I64, F32, F64, V128 = TYPES = (0x7F, 0x7E, 0x7D, 0x7C, 0x7B)
LOADS = dict(zip(TYPES, (b"\x28", b"\x29", b"\x2a", b"\x2b", b"\xfd\x00"), strict=True))
STORES = dict(zip(TYPES, (b"\x36", b"\x37", b"\x38", b"\x39", b"\xfd\x0b"), strict=True))
OPERANDS, OUTPUT_AT = 10, 4096
CLASSES = {
    "integers": [*range(0x45, 0x5B), *range(0x67, 0x6D), *range(0x71, 0x7F), *range(0x83, 0x8B), *range(0xC0, 0xC5)],
    "floats": [*range(0x5B, 0x67), *range(0x8B, 0xA7)],
    "conversions": [0xA7, 0xAC, 0xAD, *range(0xB2, 0xC0), *range(0xFC000, 0xFC008)],
    "division and truncation": [*range(0x6D, 0x71), *range(0x7F, 0x83), *range(0xA8, 0xAC), *range(0xAE, 0xB2)],
    "loads and stores": [*range(0x28, 0x3F), *range(0xFD000, 0xFD00C), *range(0xFD054, 0xFD05E)],
    "SIMD": [*range(0xFD00C, 0xFD054), *range(0xFD05E, 0xFD100)],
    "relaxed SIMD": range(0xFD100, 0xFD114),
}
TAME = ("division and truncation", "loads and stores")
"""These would trap on the extreme operands."""


def _leb(number: int) -> bytes:
    """Positive numbers, in a form that is right for signed and unsigned ones."""
    return bytes([number]) if number < 64 else bytes([number & 0x7F | 0x80]) + _leb(number >> 7)


def _sized(data: bytes) -> bytes:
    return _leb(len(data)) + data


def _list(items: list[bytes]) -> bytes:
    return _leb(len(items)) + b"".join(items)


def _module(bodies: dict[str, bytes]) -> bytes:
    """Each body is an entry that takes its input at address 0. Its locals are the operands' places and the output's."""
    codes = [b"\x00\x41\x00\x0b", *(b"\x01\x03\x7f" + body + b"\x0b" for body in bodies.values())]
    exports = [_sized(name.encode()) + b"\x00" + _leb(place) for place, name in enumerate(("alloc", *bodies))]
    sections = {
        1: [b"\x60\x01\x7f\x01\x7f", b"\x60\x02\x7f\x7f\x01\x7e"],
        3: [b"\x00", *(b"\x01" for _ in bodies)],
        5: [b"\x00\x10"],
        7: [*exports, _sized(b"memory") + b"\x02\x00"],
        10: [_sized(code) for code in codes],
    }
    return b"\0asm\x01\0\0\0" + b"".join(bytes([kind]) + _sized(_list(items)) for kind, items in sections.items())


def _step(opcode: int, place: int) -> bytes:
    """Loads the operands of an instruction, and stores its result at `place` of the output. Empty for no opcode."""
    code = bytes([opcode >> 12]) + _leb(opcode & 0xFFF) if opcode > 0xFF else bytes([opcode])
    shapes = [(), *itertools.product(TYPES, repeat=1), *itertools.product(TYPES, repeat=2), (V128, V128, V128)]
    immediates = [b""]
    if opcode in CLASSES["loads and stores"]:
        immediates = [b"\x00\x03\x01" if 0xFD054 <= opcode <= 0xFD05B else b"\x00\x03"]
    elif opcode in (0xFD00C, 0xFD00D):
        immediates = [bytes(at * 7 % 32 for at in range(16))]
    elif 0xFD015 <= opcode <= 0xFD022:
        immediates = [b"\x01"]
    for shape, immediate, result in itertools.product(shapes, immediates, (None, *TYPES)):
        loads = [
            b"\x20" + bytes([2 + at % 2]) + LOADS[kind] + b"\x00" + _leb(256 * TYPES.index(kind) + 16 * (at // 2))
            for at, kind in enumerate(shape)
        ]
        if result is None:  # a store, whose address is the output's
            step = b"\x20\x04\x41" + _leb(place) + b"\x6a" + b"".join(loads) + code + immediate
        else:
            step = b"\x20\x04" + b"".join(loads) + code + immediate + STORES[result] + b"\x00" + _leb(place)
        try:
            validate(_module({"run": step + b"\x42\x00"}), SETTINGS)
        except MalformedModule:
            continue
        if result is not None or 0x36 <= opcode <= 0x3E or opcode == 0xFD00B or 0xFD058 <= opcode <= 0xFD05B:
            return step
    return b""


def _numbers() -> bytes:
    bodies = {}
    for name, opcodes in CLASSES.items():
        steps = [_step(opcode, 16 * place) for place, opcode in enumerate(opcodes)]
        print(f"{name}: {sum(map(bool, steps))} of {len(steps)} numbers are opcodes", file=sys.stderr)
        row = 16 * len(steps)
        again = b"\x20%c\x41\x10\x6a\x22%c\x41" + _leb(16 * OPERANDS) + b"\x49\x0d\x00\x0b"
        inner = b"\x03\x40" + b"".join(steps) + b"\x20\x04\x41" + _leb(row) + b"\x6a\x21\x04" + again % (3, 3)
        outer = b"\x03\x40\x41\x00\x21\x03" + inner + again % (2, 2)
        bodies[name] = b"\x41" + _leb(OUTPUT_AT) + b"\x21\x04" + outer
        bodies[name] += b"\x42" + _leb(OUTPUT_AT << 32 | row * OPERANDS**2)
    return _module(bodies)


def _operands(*, tame: bool) -> bytes:
    """A table of 256 bytes for each type. The extremes of floats are zeros, infinity, NaNs with payloads, a subnormal
    number, a tie in rounding, and a number that no integer holds."""
    rows: list[list[bytes]] = []
    for bits in (32, 64):
        extremes = [0, 1, -1, 1 << bits - 1, (1 << bits - 1) - 1, bits + 1, 0x80, 0xFFFF, -77, 0x9E3779B97F4A7C15]
        numbers = [3 + 97 * at for at in range(OPERANDS)] if tame else extremes
        rows.append([(number % (1 << bits)).to_bytes(bits // 8, "little") for number in numbers])
    for form, raw, nans in (
        ("<f", "<I", (0x7FA00001, 0xFFC12345)),
        ("<d", "<Q", (0x7FF4 << 48 | 1, 0xFFF8 << 48 | 9)),
    ):
        plain = [0.5 + 1000.25 * at for at in range(OPERANDS)] if tame else [0, -0.0, float("inf"), 2.5, -1.1, 3e30, 1]
        odd = [] if tame else [struct.pack(raw, one) for one in (*nans, 1)]
        rows.append([*(struct.pack(form, one) for one in plain), *odd])
    lanes = b"".join([*rows[2], *rows[2][1:3], *rows[3], *rows[0], *rows[0][2:4], *rows[1][2:4]])
    rows.append([lanes[at : at + 16] for at in range(0, len(lanes), 16)])
    return b"".join(b"".join(cell.ljust(16, b"\0") for cell in row).ljust(256, b"\0") for row in rows)


# Everything else. `$n` is 1000, and the compiler cannot know it.

N = "(global.get $n)"
STEPS = {
    "branches": f"""(local $i i32) (loop $again (block $a (block $b (block $c
        (br_table $a $b $c (i32.rem_u (local.get $i) (i32.const 4)))) nop (br $a))
        (if (i32.and (local.get $i) (i32.const 4)) (then nop) (else (drop (select (i32.const 1) {N} {N})))))
        (br_if $again (i32.lt_u (local.tee $i (i32.add (local.get $i) (i32.const 1))) {N}))) (return (local.get $i))""",
    "calls": f"(drop (call $pair)) (call_indirect (type $one) (i32.const 0)) (global.set $n) drop {N}",
    "tail calls": f"(return_call $down {N})",
    "indirect tail call": f"(return_call_indirect (type $one) {N} (i32.const 0))",
    "references": """(table.set (i32.const 1) (ref.func $down))
        (ref.is_null (select (result funcref) (table.get (i32.const 1)) (ref.null func) (table.size)))""",
    "table.grow": f"(table.grow (ref.func $down) {N})",
    "largest table": """(i32.add (table.grow (ref.null func) (i32.const 97999))
        (table.grow (ref.null func) (i32.const 2))) (table.grow (ref.null func) (i32.const 1)) i32.xor""",
    "memory.grow": "(i32.add (memory.grow (i32.const 3)) (memory.size))",
    "refused growth": f"(memory.grow {N})",
    "exceptions": f"""(block $caught (result i32) (try_table (catch $thrown $caught)
        (block $any (result exnref) (try_table (catch_all_ref $any) (throw $thrown {N})) unreachable) throw_ref)
        unreachable)""",
    "uncaught exception": f"(throw $thrown {N})",
    "unreachable": f"(drop (call $down {N})) unreachable",
    "memory limit": f"(drop (memory.grow {N})) unreachable",
    "division by zero": f"(i32.div_u {N} (i32.const 0))",
    "integer overflow": "(i32.div_s (i32.const 0x80000000) (i32.const -1))",
    "signed division": f"(i32.add (i32.rem_s (i32.const 0x80000000) (i32.const -1)) (i32.div_s (i32.const -7777) {N}))",
    "bad conversion": "(i32.trunc_f64_s (f64.const nan))",
    "conversion out of range": "(i32.trunc_f32_u (f32.const -1))",
    "load out of bounds": "(i32.load (i32.const 65533))",
    "fill out of bounds": f"(memory.fill {N} {N} (i32.const -1)) {N}",
    "table out of bounds": "(ref.is_null (table.get (i32.const 2000)))",
    "dropped segment": f"(data.drop $bytes) (elem.drop $functions) (memory.init $bytes {N} {N} (i32.const 1)) {N}",
    "call to null": f"(call_indirect (type $one) {N} {N})",
    "wrong signature": "(call_indirect (result i32) (i32.const 0))",
    "endless loop": "(loop $again (br $again)) unreachable",
}
BULK = {
    "memory.fill": "(i32.const 5) (i32.const 7)",
    "memory.copy": "(i32.const 5) (i32.const 0)",
    "memory.init $bytes": "(i32.const 5) (i32.const 0)",
    "table.fill": "(i32.const 5) (ref.func $down)",
    "table.copy": "(i32.const 5) (i32.const 0)",
    "table.init $functions": "(i32.const 5) (i32.const 0)",
}
SIZES = ("(i32.const 0)", "(i32.const 8)", "(i32.const 300)", f"(i32.div_u {N} (i32.const 3))")
"""A compiler may treat small and constant sizes in a way of its own."""
STEPS |= {
    name.split()[0]: f"{' '.join(f'({name} {operands} {size})' for size in SIZES)} (i32.load (i32.const 6))"
    for name, operands in BULK.items()
}
STEPS_TEXT = f"""(module (type $one (func (param i32) (result i32))) (tag $thrown (param i32))
  (memory 1) (table 2000 funcref) (global $n (mut i32) (i32.mul (i32.const 10) (i32.const 50)))
  (data (i32.const 0) "an active segment") (data $bytes "{"passive " * 50}")
  (elem (i32.const 0) $down) (elem $functions func {"$down " * 400})
  (func $begin (global.set $n (i32.shl {N} (i32.const 1)))) (start $begin)
  (func $pair (result i32 i32 i64) {N} {N} (i64.const 2))
  (func $down (type $one) (if (result i32) (local.get 0)
    (then (return_call $down (i32.sub (local.get 0) (i32.const 1)))) (else (i32.const 9))))
  {" ".join(f'(func (export "{name}") (result i32) {code})' for name, code in STEPS.items())})"""
RUN = '(func (export "run") (result i32) i32.const 42)'
REFUSED = {
    "threads": "(memory 1 1 shared)",
    "memory64": "(memory i64 1)",
    "two memories": "(memory 1) (memory 1)",
    "garbage collection": "(func (local anyref))",
    "function references": "(type $f (func)) (func (local (ref null $f)))",
    "wide arithmetic": "(func (result i64 i64) (i64.mul_wide_u (i64.const 1) (i64.const 1)))",
    "custom page sizes": "(memory 1 (pagesize 1))",
    "eleven tables": "(table 1 funcref)" * 11,
}
WASI_CALLS = """args_sizes_get @ @; args_get @ @; environ_sizes_get @ @; environ_get @ @; random_get @ 40
fd_prestat_get 3 @; fd_prestat_dir_name 3 @ 1; fd_fdstat_get 1 @; fd_read 0 16 2 @; fd_write 2 16 1 @; sched_yield
path_create_directory 3 0 1; path_open 3 0 0 3 1 2097262 0 0 40; fd_write F 16 2 @; fd_pwrite F 16 1 5000 @
fd_seek F 2 0 @; fd_tell F @; fd_read F 24 1 @; fd_pread F 24 1 9 @; fd_filestat_get F @; fd_sync F; fd_close F
path_link 3 0 0 3 3 2 1; path_symlink 0 3 3 3 1; path_readlink 3 3 1 @ 16 @; path_rename 3 2 1 3 2 2
path_filestat_get 3 1 3 1 @; fd_readdir 3 @ 64 0 @; path_unlink_file 3 3 1; path_remove_directory 3 0 1; fd_close 99
clock_res_get 0 @; clock_time_get 0 0 @; poll_oneoff 64 @ 1 @; clock_time_get 1 0 @; fd_write 1 32 1 @; proc_exit 0"""
"""`@` is a new place in the output, and `F` the open file."""
CONTRACT_CALLS = """sender 0; self 16; epoch; balance 16; transfer 0 0; log 0 40; store_save 0 8 8 100
store_load 0 8 200 100; hash 0 300 400; verify_sig 0 0 32 64"""


def _calls(text: str, prefix: str, module: str) -> tuple[str, str]:
    """The imports and the code for calls like those above. Each result goes to the output too."""
    imports, code, places = {}, [], itertools.count(1024, 64)
    for name, *words in map(str.split, text.replace("\n", ";").split(";")):
        kinds, results = contract_abi.IMPORTS[prefix + name].signature if prefix else CALL_SIGNATURES[name]
        types = f"(param {' '.join(kinds)}) (result {' '.join(results)})"
        imports[name] = f'(import "{module}" "{prefix}{name}" (func ${name} {types}))'
        operands = (
            "(i32.load (i32.const 40))" if word == "F" else f"({kind}.const {next(places) if word == '@' else word})"
            for kind, word in zip(kinds, words, strict=True)
        )
        call = f"(call ${name} {' '.join(operands)})"
        code.append(f"({results[0]}.store (i32.const {next(places)}) {call})" if results else call)
    return " ".join(imports.values()), " ".join(code)


def _texts() -> Iterator[tuple[str, str]]:
    yield "steps", STEPS_TEXT
    yield from ((name, f"(module {text} {RUN})") for name, text in REFUSED.items())
    for name, count, gap in (("segments apart", 15, 9), ("segments joined", 16, 65_537), ("segments far", 16, 65_538)):
        segments = " ".join(f'(data (i32.const {at * gap}) "x")' for at in range(count))
        yield name, f"(module (memory 17) {segments} {RUN})"
    library = blob_digest(bytes(wasmtime.wat2wasm(STEPS_TEXT))).hex()
    yield "linked", f'(module (import "blake3:{library}" "calls" (func (result i32))) (export "run" (func 0)))'
    imports, code = _calls(WASI_CALLS, "", MODULE)
    start = b"d/fl".ljust(16, b"\0") + struct.pack("<6I", 0, 4, 512, 300, 512, 6000)
    start = start.ljust(88, b"\0") + struct.pack("<Q", 10**6)  # a subscription at 64 sleeps for a millisecond
    data = "".join(f"\\{byte:02x}" for byte in start)
    memory = '(memory (export "memory") 1)'
    yield "wasi", f'(module {imports} {memory} (data (i32.const 0) "{data}") (func (export "_start") {code}))'
    imports, code = _calls(CONTRACT_CALLS, "mehr_", contract_abi.MODULE)
    fill = "(memory.fill (i32.const 8) (i32.const 7) (i32.const 500))"
    run = f'(func (export "run") (result i64) {fill} {code} (i64.load (i32.const 400)))'
    yield "contract", f"(module {imports} {memory} {run})"


def _vectors(engine: str) -> EngineVectors:
    modules = {"numbers": _numbers()} | {name: bytes(wasmtime.wat2wasm(text)) for name, text in _texts()}
    declared = Declaration(
        schedule=1,
        wasm_tier="light",
        max_memory_bytes=65_536,
        max_cycles=10**7,
        max_state_bytes=4096,
        argument_bytes=0,
        state=Digest(ContractState().key),
        functions=(FunctionSignature(name="run", parameters=()),),
    )
    modules["contract"] = declare(modules["contract"], declared)
    vectors = {name: EngineVector(("numbers",), name, stdin=_operands(tame=name in TAME)) for name in CLASSES}
    vectors |= {name: EngineVector(("steps",), name, fuel=200_000) for name in STEPS}
    vectors["out of fuel in a fill"] = EngineVector(("steps",), "memory.fill", fuel=600)
    vectors["linked"] = EngineVector(("steps", "linked"))
    vectors |= {name: EngineVector((name,)) for name in modules if name in REFUSED or name.startswith("segments")}
    wasi = EngineVector(("wasi",), profile=COMMAND, stdin=b"d/fl and more input")
    vectors["WASI"] = wasi
    vectors["WASI out of fuel"] = msgspec.structs.replace(wasi, fuel=60_000)
    vectors["WASI not given"] = msgspec.structs.replace(wasi, given=())
    vectors["contract"] = EngineVector(("contract",), "run", CONTRACT, encode(arguments_value(())), empty_world())
    return EngineVectors(engine, {}, vectors, modules)


async def main(engine: str) -> None:
    known, pool = _vectors(engine), WorkerPool(PoolSettings(slots=1))
    await pool.start()
    try:
        known.ends.update(await ends_on(pool, known))
    finally:
        await pool.close()
    print(msgspec.json.format(msgspec.json.encode(known), indent=1).decode())


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
