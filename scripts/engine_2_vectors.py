"""Prints the vectors of the second engine, with the ends that this build gives them.

    python -m scripts.engine_2_vectors > new.json && mv new.json src/quorate/execute/wasm/behaviour_2.json

That file is never written again once a release has it. Each vector has 2 MiB of memory.
"""

from __future__ import annotations

import asyncio

import msgspec
import wasmtime
from tests.support.programs.components import TEXT_AT, command

from quorate.execute.engine import COMMAND
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.pool import WorkerPool
from quorate.execute.wasm.engine_fingerprint import EngineVector, EngineVectors, ends_on
from quorate.model.program import RUNS_SECOND_ENGINE, SECOND_ENGINE

DECLARATIONS = """
  (type $number (func (result i32)))
  (rec (type $node (sub (struct (field $next (ref null $node)) (field $value i32)))))
  (type $leaf (sub $node (struct (field (ref null $node)) (field i32) (field i64))))
  (type $bytes (array (mut i8)))
  (type $longs (array (mut i64)))
  (memory $first 1) (memory $second 1) (memory $wide i64 1)
  (table $functions i64 2 (ref $number) (ref.func $thousand))
  (global $n (mut i32) (i32.const 1000))
  (func $thousand (type $number) (global.get $n))
  (func $churn (param $count i32) (param $keep i32) (result i32) (local $list (ref null $node))
    (loop $again
      (drop (array.new_default $bytes (i32.and (local.get $count) (i32.const 63))))
      (if (i32.eqz (i32.rem_u (local.get $count) (local.get $keep)))
        (then (local.set $list (struct.new $node (local.get $list) (local.get $count)))))
      (br_if $again (local.tee $count (i32.sub (local.get $count) (i32.const 1)))))
    (struct.get $node $value (local.get $list)))"""
N = "(global.get $n)"
STEPS = {
    "atomics": f"""(i32.atomic.store (i32.const 8) {N}) (atomic.fence)
      (drop (i32.atomic.rmw.add (i32.const 8) (i32.const 5)))
      (drop (i32.atomic.rmw8.cmpxchg_u (i32.const 9) (i32.const 3) (i32.const 7)))
      (i32.add (memory.atomic.notify (i32.const 8) (i32.const 1)) (i32.atomic.load (i32.const 8)))""",
    "atomic wait": "(memory.atomic.wait32 (i32.const 8) (i32.const 0) (i64.const -1))",
    "misaligned atomic": "(i32.atomic.load (i32.const 1))",
    "several memories": f"""(memory.fill $second (i32.const 0) (i32.const 7) {N})
      (memory.copy $first $second (i32.const 4) (i32.const 0) {N}) (i32.load $first (i32.const 2))""",
    "one limit for all memories": """(drop (memory.grow $first (i32.const 20)))
      (memory.grow $second (i32.const 20))""",
    "memory64": f"""(i32.store $wide (i64.const 16) {N})
      (i32.add (i32.load $wide (i64.const 16)) (i32.wrap_i64 (memory.grow $wide (i64.const 0x100000000))))""",
    "beyond 4 GiB": "(i32.load $wide (i64.const 0x100000000))",
    "wide arithmetic": f"(i32.wrap_i64 (i64.xor (i64.mul_wide_u (i64.const -3) (i64.extend_i32_u {N}))))",
    "function references": "(return_call_ref $number (table.get $functions (i64.const 1)))",
    "null reference": "(call_ref $number (ref.null $number))",
    "casts": f"""(i32.add (ref.test (ref $node) (struct.new_default $leaf))
      (i31.get_s (ref.cast (ref i31) (any.convert_extern (extern.convert_any (ref.i31 {N}))))))""",
    "failed cast": "(ref.is_null (ref.cast (ref $leaf) (struct.new_default $node)))",
    "arrays": f"""(local $array (ref $bytes)) (local.set $array (array.new $bytes (i32.const 1) {N}))
      (array.fill $bytes (local.get $array) (i32.const 0) (i32.const 9) (i32.const 500))
      (array.copy $bytes $bytes (local.get $array) (i32.const 400) (local.get $array) (i32.const 0) (i32.const 600))
      (array.get_u $bytes (local.get $array) (i32.const 899))""",
    "array bounds": f"(array.get_u $bytes (array.new_default $bytes {N}) {N})",
    "array too large": "(array.len (array.new_default $longs (i32.const -1)))",
    "collections": "(call $churn (i32.const 60000) (i32.const 7))",
    "full heap": "(call $churn (i32.const 60000) (i32.const 1))",
}
REFUSED = {
    "shared memory": "(memory 1 1 shared)",
    "pages of one byte": "(memory 1 (pagesize 1))",
    "25 memories": "(memory 0)" * 25,
}
PRINT_RESULT = "(call $print (i32.const 0) (i32.const 112))"
NAME = f"(i32.const {TEXT_AT}) (i32.const 4)"
COMPONENTS = {
    "streams and files": f"""
      (call $open (call $root) (i32.const 0) {NAME} (i32.const 1) (i32.const 3) (i32.const 0))
      (local.set $a (i32.load (i32.const 4))) (call $appender (local.get $a) (i32.const 0))
      (local.set $b (i32.load (i32.const 4))) (call $splice (local.get $b) (call $stdin) (i64.const 3) (i32.const 0))
      (call $read (call $stdin) (i64.const -1) (i32.const 0))
      (call $write (local.get $b) (i32.load (i32.const 4)) (i32.load (i32.const 8)) (i32.const 0))
      (call $file-stat (local.get $a) (i32.const 0)) {PRINT_RESULT} (call $list (call $root) (i32.const 0))
      (call $next-entry (i32.load (i32.const 4)) (i32.const 0)) {PRINT_RESULT}""",
    "clocks and random numbers": f"""(i32.store (i32.const 0) (call $timer (i64.const 5000)))
      (call $poll (i32.const 0) (i32.const 1) (i32.const 8)) (i64.store (i32.const 16) (call $now))
      (call $date (i32.const 24)) (call $seed (i32.const 40)) (call $arguments (i32.const 56)) {PRINT_RESULT}
      (call $exit-with-code (i32.const 7))""",
    "no network": f"""(call $resolve (call $get-network) {NAME} (i32.const 0)) {PRINT_RESULT}
      (call $add-header (call $headers) {NAME} {NAME} (i32.const 0)) (return (i32.const 1))""",
    "invalid handle": "(call $drop-descriptor (i32.const 9))",
    "unreachable": "(drop (call $now)) unreachable",
}


def build_vectors() -> EngineVectors:
    functions = " ".join(f'(func (export "{name}") (result i32) {code})' for name, code in STEPS.items())
    texts = {"steps": f"(module {DECLARATIONS} {functions})"}
    vectors = {name: EngineVector(("steps",), name, engine=SECOND_ENGINE) for name in STEPS}
    for name, text in REFUSED.items():
        texts[name] = f'(module {text} (func (export "run")))'
        vectors[name] = EngineVector((name,), engine=SECOND_ENGINE)
    modules = {name: bytes(wasmtime.wat2wasm(text)) for name, text in texts.items()}
    for name, code in COMPONENTS.items():
        modules[f"component: {name}"] = command(code, "name")
        vectors[f"component: {name}"] = EngineVector(
            (f"component: {name}",), profile=COMMAND, stdin=b"some input", engine=SECOND_ENGINE
        )
    return EngineVectors(RUNS_SECOND_ENGINE, {}, vectors, modules)


async def main() -> None:
    known = build_vectors()
    pool = WorkerPool(PoolSettings(slots=1))
    await pool.start()
    try:
        known.ends.update(await ends_on(pool, known))
    finally:
        await pool.close()
    print(msgspec.json.format(msgspec.json.encode(known), indent=1).decode())


if __name__ == "__main__":
    asyncio.run(main())
