"""Guests that tests run on real providers, as text or from the examples, and drafts made of them."""

from __future__ import annotations

import struct
from pathlib import Path

from tests.support.repository import ROOT

from quorate import Job
from quorate.client.draft import Draft
from quorate.client.drafting.builder import Builder
from quorate.execute.wasm.wasmtime_engine import wat_to_wasm

GUESTS = ROOT / "examples" / "guests"
AGGREGATION = ROOT / "examples" / "aggregation" / "aggregation.wasm"
AGGREGATION_INPUT = ROOT / "examples" / "aggregation" / "input.json"
ANSWER = GUESTS / "answer.wasm"
ANSWER_OUTPUT = struct.pack("<i", 42)
FOLD = GUESTS / "fold.wasm"
REVERSE = GUESTS / "reverse.wasm"

FOREVER = f"""(module (func (export "run") (result f64) (local $x f64)
  (local.set $x (f64.const 2))
  (loop $on
    (local.set $x {"(f64.sqrt " * 32} (local.get $x) {")" * 32})
    (br $on))
  (local.get $x)))"""
"""Ends only by a limit. Roots of roots are slow for the fuel they cost: the most a network allows lasts a minute."""

_BUFFER = """
  (memory (export "memory") 2)
  (func (export "alloc") (param i32) (result i32) (i32.const 1024))
"""

SPIN = f"""(module {_BUFFER}
  (func (export "run") (param $from i32) (param $length i32) (result i64)
    (local $left i64)
    (local.set $left (i64.load (local.get $from)))
    (block $done (loop $on
      (br_if $done (i64.eqz (local.get $left)))
      (local.set $left (i64.sub (local.get $left) (i64.const 1)))
      (br $on)))
    (i64.or (i64.shl (i64.extend_i32_u (local.get $from)) (i64.const 32)) (i64.const 4))))"""
"""Counts down from the number in its input (eight bytes, little end first), then gives the first four bytes of it."""

MANY = f"""(module {_BUFFER}
  (global $calls (mut i32) (i32.const 0))
  (func $deep (param i64) (result i64)
    (i64.add (i64.const 1) (call $deep (i64.add (i64.const 1) (local.get 0)))))
  (func (export "run") (param $from i32) (param $length i32) (result i64)
    (local $first i32) (local $left i32)
    (local.set $first (i32.load8_u (local.get $from)))
    (if (i32.eq (local.get $first) (i32.const 116)) (then unreachable))
    (if (i32.eq (local.get $first) (i32.const 102)) (then (loop $on (br $on))))
    (if (i32.eq (local.get $first) (i32.const 100)) (then (drop (call $deep (i64.const 0)))))
    (if (i32.eq (local.get $first) (i32.const 109)) (then (loop $on
      (br_if $on (i32.ne (i32.const -1) (memory.grow (i32.const 1)))) unreachable)))
    (if (i32.eq (local.get $first) (i32.const 115)) (then
      (local.set $left (i32.mul (i32.const 1000000) (i32.load8_u offset=1 (local.get $from))))
      (loop $on (br_if $on (local.tee $left (i32.sub (local.get $left) (i32.const 1)))))))
    (if (i32.eq (local.get $first) (i32.const 99)) (then
      (global.set $calls (i32.add (global.get $calls) (i32.const 1)))
      (i32.store8 offset=1 (local.get $from) (i32.add (global.get $calls) (i32.load8_u (i32.const 9))))
      (i32.store8 (i32.const 9) (i32.const 7))
      (local.set $length (i32.const 2))))
    (i64.or (i64.shl (i64.extend_i32_u (local.get $from)) (i64.const 32)) (i64.extend_i32_u (local.get $length)))))"""
"""Does what the first letter of its input says: trap, run forever, go too deep, hog memory, spin for as many millions
of turns as the second byte says, count its calls in this store. Any other input comes back as it is."""

SPIN_FUEL_PER_TURN = 8
"""More than one turn of the loop costs."""


def turns(count: int) -> bytes:
    return struct.pack("<Q", count)


def spin(count: int, run_ms: int = 60_000) -> Builder:
    """A public job that takes some hundred million turns a second."""
    from quorate import ResourceLimits

    limits = ResourceLimits(fuel=SPIN_FUEL_PER_TURN * count + 10_000, run_ms=run_ms)
    return Job.builder().wasm(SPIN).public_input(turns(count)).limits(limits)


def private(module: Path | str | bytes, data: bytes, replicas: int = 3) -> Draft:
    """A private job with a quorum of `replicas`."""
    return voted(Job.builder().wasm(module).private_input(data).with_ownership_proof(), replicas).build()


def public(module: Path | str | bytes, data: bytes = b"", replicas: int = 3) -> Draft:
    return voted(Job.builder().wasm(module).public_input(data), replicas).build()


def voted(builder: Builder, replicas: int = 3) -> Builder:
    """Have `replicas` providers vote. One alone gets the default method for one provider."""
    return builder.replication(replicas).proof("quorum") if replicas > 1 else builder.replication(1)


TALKER = wat_to_wasm("""(module
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "path_open" (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (memory (export "memory") 1)
  (data (i32.const 32) "dev/progress") (data (i32.const 48) "400") (data (i32.const 56) "the end\\n")
  (func $say (param $to i32) (param $at i32) (param $size i32)
    (i32.store (i32.const 0) (local.get $at)) (i32.store (i32.const 4) (local.get $size))
    (drop (call $write (local.get $to) (i32.const 0) (i32.const 1) (i32.const 8))))
  (func (export "_start") (local $size i32) (local $left i64)
    (i32.store (i32.const 0) (i32.const 64)) (i32.store (i32.const 4) (i32.const 60000))
    (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))
    (local.set $size (i32.sub (i32.load (i32.const 8)) (i32.const 8)))
    (call $say (i32.const 1) (i32.const 72) (local.get $size))
    (call $say (i32.const 2) (i32.const 72) (local.get $size))
    (drop (call $open (i32.const 3) (i32.const 0) (i32.const 32) (i32.const 12) (i32.const 0)
      (i64.const 64) (i64.const 0) (i32.const 0) (i32.const 16)))
    (call $say (i32.load (i32.const 16)) (i32.const 48) (i32.const 3))
    (local.set $left (i64.load (i32.const 64)))
    (loop (br_if 0 (i64.ne (local.tee $left (i64.sub (local.get $left) (i64.const 1))) (i64.const 0))))
    (call $say (i32.const 1) (i32.const 56) (i32.const 8))
    (call $say (i32.const 2) (i32.const 56) (i32.const 8))))""")
"""A command whose input is a number of turns and a text. It writes the text to both streams and reports a progress of
0.4. Then it counts the turns without a word, and writes `the end` to both streams. Zero turns never end."""


def talk(text: bytes, count: int = 0) -> bytes:
    """The input of `TALKER`."""
    return count.to_bytes(8, "little") + text


def holding(secret: bytes, padding: int = 0) -> bytes:
    """A module that has `secret` and `padding` further bytes in its data, and returns the first four of them."""
    data = "".join(f"\\{byte:02x}" for byte in secret) + "x" * padding
    return wat_to_wasm(
        f'(module (memory 8) (data (i32.const 0) "{data}") (func (export "run") (result i32) (i32.load (i32.const 0))))'
    )
