"""Small apps for the tests of services, and a runner without processes for tests in virtual time."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from typing import Any

from msgspec.structs import replace

from quorate.execute.wasm.wasmtime_engine import wat_to_wasm
from quorate.hosting.merkle_dag import EMPTY_FOLDER, HeldPieces, Pieces, put_folder, put_release
from quorate.model.services.service_release import Release
from quorate.model.services.web import WebHeader, WebRequest
from quorate.model.units import MIB, Fuel, Millis
from quorate.products.services.runtime.machine import AppMachine
from quorate.products.services.runtime.messages import find_release_problem
from quorate.products.services.runtime.runner_interface import AppCall, AppEnd, AppState
from quorate.products.services.runtime.workers import FIRST_CALL

NO_STATE = AppState(EMPTY_FOLDER, 0)
COUNTER = r"""(module
  (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_pwrite" (func $pwrite (param i32 i32 i32 i64 i32) (result i32)))
  (import "wasi_snapshot_preview1" "path_open" (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
  (import "wasi_snapshot_preview1" "sock_shutdown" (func $socket (param i32 i32) (result i32)))
  (memory (export "memory") 1)
  (data (i32.const 100) "count") (data (i32.const 120) "out/stream/count") (data (i32.const 140) "out/send/other")
  (data (i32.const 200) "Content-Type: text/plain\n\n00000000")
  (func $span (param $at i32) (param $size i32) (result i32)
    (i32.store (i32.const 0) (local.get $at)) (i32.store (i32.const 4) (local.get $size)) (i32.const 0))
  (func $file (param $at i32) (param $size i32) (param $create i32) (result i32)
    (i32.store (i32.const 12) (i32.const 99))
    (drop (call $open (i32.const 3) (i32.const 0) (local.get $at) (local.get $size) (local.get $create)
      (i64.const 66) (i64.const 0) (i32.const 0) (i32.const 12)))
    (i32.load (i32.const 12)))
  (func $save (param $file i32) (param $offset i64)
    (drop (call $pwrite (local.get $file) (call $span (i32.const 226) (i32.const 8)) (i32.const 1) (local.get $offset)
      (i32.const 8))))
  (func $raise (param $at i32)
    (i32.store8 (local.get $at) (i32.add (i32.load8_u (local.get $at)) (i32.const 1)))
    (if (i32.gt_u (i32.load8_u (local.get $at)) (i32.const 57)) (then
      (i32.store8 (local.get $at) (i32.const 48)) (call $raise (i32.sub (local.get $at) (i32.const 1))))))
  (func $is (param $word i32) (result i32) (i32.eq (i32.load (i32.const 300)) (local.get $word)))
  (func $deep (call $deep))
  (func (export "_start") (local $count i32)
    (drop (call $read (i32.const 0) (call $span (i32.const 300) (i32.const 4)) (i32.const 1) (i32.const 16)))
    (local.set $count (call $file (i32.const 100) (i32.const 5) (i32.ne (i32.load (i32.const 16)) (i32.const 0))))
    (drop (call $read (local.get $count) (call $span (i32.const 226) (i32.const 8)) (i32.const 1) (i32.const 8)))
    (if (i32.load (i32.const 16)) (then
      (call $raise (i32.const 233))
      (call $save (local.get $count) (i64.const 0))
      (call $save (call $file (i32.const 120) (i32.const 16) (i32.const 1)) (i64.const 0))))
    (if (call $is (i32.const 0x646e6573)) (then
      (call $save (call $file (i32.const 140) (i32.const 14) (i32.const 1)) (i64.const 0))))
    (if (call $is (i32.const 0x6c6c6966)) (then (call $save (local.get $count) (i64.const 2000000))))
    (if (call $is (i32.const 0x70617274)) (then unreachable))
    (if (call $is (i32.const 0x706f6f6c)) (then (loop (br 0))))
    (if (call $is (i32.const 0x70656564)) (then (call $deep)))
    (if (call $is (i32.const 0x74697865)) (then (call $exit (i32.const 3))))
    (if (call $is (i32.const 0x6b636f73)) (then (drop (call $socket (i32.const 3) (i32.const 0)))))
    (if (call $is (i32.const 0x776f7267)) (then (drop (memory.grow (i32.const 60000))) unreachable))
    (if (call $is (i32.const 0x6574756d)) (then return))
    (drop (call $write (i32.const 1) (call $span (i32.const 200) (i32.const 34)) (i32.const 1) (i32.const 8)))))"""
"""A CGI program that answers with eight digits. A request with a body raises the number in `/state/count`, and writes
it to the stream `count`. The body `send` also makes a letter to `other`. These bodies fail after the write: `fill`,
`trap`, `loop`, `deep`, `exit`, `sock`, `grow` and `mute`."""


def wasi_release(text: str = COUNTER, pieces: HeldPieces | None = None, **changes: Any) -> tuple[Release, HeldPieces]:
    """The pieces have the release too."""
    pieces = HeldPieces() if pieces is None else pieces
    files = put_folder(pieces, {"app.wasm": wat_to_wasm(text)})[0]
    release = replace(
        Release("wasi", files, "app.wasm", None, (), 16 * MIB, Fuel(10**8), MIB, Millis(0), ""), **changes
    )
    put_release(pieces, release)
    return release, pieces


def web_call(line: str = "POST /", body: bytes = b"", number: int = 1, **headers: str) -> AppCall:
    """A GET is a read."""
    method, target = line.split()
    named = {"host": "app.localhost", "content_type": "application/x-www-form-urlencoded", **headers}
    listed = tuple(WebHeader(name.replace("_", "-"), value) for name, value in named.items())
    request = WebRequest(method, target, listed, body)
    return AppCall(request, "visitor", number, 1_800_000_000_000 + number, b"seed %d" % number, method == "GET")


@cache
def _machine(release: Release) -> AppMachine:
    return AppMachine(release, {}, HeldPieces())


class UnjailedApps:
    """An `AppRunner` for WASI programs. It runs the machine of a worker in this process, and never waits."""

    def lacks(self, release: Release) -> str:
        return "this runner has no Python" if release.kind == "python" else ""

    async def trial(self, release: Release, pieces: Pieces) -> str:
        _machine(release).pieces = pieces
        return find_release_problem(release) or _machine(release).answer(NO_STATE, FIRST_CALL)[1]

    async def run(self, release: Release, state: AppState, calls: Sequence[AppCall], pieces: Pieces) -> list[AppEnd]:
        machine, ends = _machine(release), list[AppEnd]()
        machine.pieces = pieces
        for call in calls:
            ends.append(machine.answer(ends[-1].state if ends else state, call)[0])
        return ends

    async def close(self) -> None:
        """It has no processes."""
