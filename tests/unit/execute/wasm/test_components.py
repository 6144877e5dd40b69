"""WASI 0.2 commands on the real engine: what they see, what they pay, and how they end."""

from __future__ import annotations

import struct
from functools import cache
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.programs.components import FILE_ERRORS, FILE_TYPES, SOCKET_ERRORS, TEXT_AT, command, command_text

from quorate.crypto.digests import blob_digest
from quorate.errors import InvalidField, MalformedModule
from quorate.execute.engine import COMMAND, Limits, RunEnd, Task
from quorate.execute.wasm.components import linker, network
from quorate.execute.wasm.components.session import HANDLES_MAX
from quorate.execute.wasm.components.structure import join_segments
from quorate.execute.wasm.components.values import BYTE_FUEL
from quorate.execute.wasm.wasi.file_content import HeldContent
from quorate.execute.wasm.wasi.streams import GuestStreams
from quorate.execute.wasm.wasmtime_engine import GuestWorld, HostFault, WasmtimeEngine, wat_to_wasm
from quorate.model.program import FIRST_ENGINE, GIVEN, SECOND_ENGINE
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import NO_WORKSPACE, RunFile
from quorate.model.units import MIB

LIMITS = Limits(engine=SECOND_ENGINE, bills_crashes_by_use=True)
PRINT_LIST = "(call $print (i32.load (i32.const 4)) (i32.load (i32.const 8)))"
"""Prints the list in a `result` at address 0."""
COPY = f"""(loop (call $read (local.get $a) (i64.const -1) (i32.const 0))
    (if (i32.eqz (i32.load8_u (i32.const 0))) (then {PRINT_LIST} (br 1))))"""
"""Prints all of the stream $a."""


@cache
def engine() -> WasmtimeEngine:
    return WasmtimeEngine()


def run(code: bytes, world: GuestWorld | None = None, **fields: Any) -> RunEnd:
    fields = {"limits": LIMITS, "given": GIVEN, "profile": COMMAND, **fields}
    task = Task(id=b"", module=code, digest=blob_digest(code), **fields)
    return engine().run(engine().compile(code), task, world=world or GuestWorld())


def print_bytes(size: int, at: int = 0) -> str:
    return f"(call $print (i32.const {at}) (i32.const {size}))"


def open_file(size: int, how: int = 0, access: int = 1) -> str:
    """Return code that opens the path in the command's text as $b."""
    return f"""(call $open (call $root) (i32.const 1) (i32.const {TEXT_AT}) (i32.const {size}) (i32.const {how})
        (i32.const {access}) (i32.const 0)) (local.set $b (i32.load (i32.const 4)))"""


def stream_of(call: str) -> str:
    return f"({call} (i32.const 0)) (local.set $a (i32.load (i32.const 4)))"


READ_FILE = stream_of("call $reader (local.get $b) (i64.const 0)")


@pytest.mark.slow
def test_every_byte_passes_from_input_to_output_and_costs_fuel() -> None:
    code = command(f"(local.set $a (call $stdin)) {COPY}", pages=4)
    data = bytes(range(256)) * 300
    long, shorter = run(code, stdin=data), run(code, stdin=data[:-100])
    assert (long.status, long.output) == (RunStatus.SUCCESS, data)
    assert long.fuel_used - shorter.fuel_used == 2 * 100 * BYTE_FUEL
    assert run(code, stdin=data) == long


def test_a_command_sees_its_arguments_and_environment() -> None:
    second = "(call $print (i32.load offset=8 (local.get $a)) (i32.load offset=12 (local.get $a)))"
    calls = (
        f"(call ${name} (i32.const 0)) (local.set $a (i32.load (i32.const 0)))" for name in ("arguments", "environment")
    )
    workspace = replace(NO_WORKSPACE, environment=("MODE=a=b",))
    ended = run(command("".join(call + second for call in calls)), args=("größe",), workspace=workspace)
    assert ended.output.decode() == "größea=b"


@pytest.mark.parametrize(
    ("code", "exit_code"),
    [
        ("", 0),
        ("(return (i32.const 1))", 1),
        ("(call $exit (i32.const 0)) unreachable", 0),
        ("(call $exit (i32.const 1))", 1),
        ("(call $exit-with-code (i32.const 42))", 42),
    ],
)
def test_exit_codes(code: str, exit_code: int) -> None:
    ended = run(command(print_bytes(2, TEXT_AT) + code, "hi"))
    status = RunStatus.NONZERO_EXIT if exit_code else RunStatus.SUCCESS
    assert (ended.status, ended.exit_code, ended.output) == (status, exit_code, b"hi")


def test_one_component_may_import_several_versions() -> None:
    older = (
        '(import "wasi:cli/stdout@0.2.0" (instance $older (export "get-stdout" (func (result (own $output-stream))))))'
    )
    text = command_text(print_bytes(2, TEXT_AT), "hi", versions={"io/streams": "0.2.0", "cli/stdout": "0.2.99"})
    text = text.replace("(core module $allocator", f"{older} (core module $allocator")
    assert run(wat_to_wasm(text)).output == b"hi"


def test_a_poll_moves_the_clocks_to_the_first_timer() -> None:
    timers = "".join(
        f"(i32.store (i32.const {200 + 4 * index}) (call $timer (i64.const {seconds * 10**9})))"
        for index, seconds in enumerate((7200, 3600))
    )
    poll = "(call $poll (i32.const 200) (i32.const 2) (i32.const 0))"
    ready = "(call $print (i32.load (i32.const 0)) (i32.shl (i32.load (i32.const 4)) (i32.const 2)))"
    ended = run(command(f"{timers} {poll} {ready} (call $date (i32.const 0)) {print_bytes(8)}"), started_ms=5_000)
    assert struct.unpack("<IQ", ended.output) == (1, 3605)


def test_random_bytes_follow_from_the_input() -> None:
    code = command(
        "(call $random (i64.const 16) (i32.const 4))" + PRINT_LIST + "(call $seed (i32.const 0))" + print_bytes(16)
    )
    first = run(code, stdin=b"a").output
    assert len(first) == 32
    assert first[:16] != first[16:]
    assert run(code, stdin=b"a", started_ms=9).output == first != run(code, stdin=b"b").output


def test_a_sent_file_is_read_and_comes_back_changed() -> None:
    append = stream_of("call $appender (local.get $b)") + "(call $drop-descriptor (local.get $b))"
    write = f"(call $write (local.get $a) (i32.const {TEXT_AT}) (i32.const 3) (i32.const 0))"
    code = command(open_file(7, access=3) + READ_FILE + COPY + append + write, "dir/one")
    ended = run(code, workspace=replace(NO_WORKSPACE, files=(RunFile("dir/one", b"old "),)))
    assert (ended.output, ended.files) == (b"old ", (RunFile("dir/one", b"old dir"),))


def test_a_mounted_file_is_read_only() -> None:
    world = GuestWorld(mounts=[lambda meter: [("/data", HeldContent(b"rows"))]])
    assert run(command(open_file(4) + READ_FILE + COPY, "data"), world).output == b"rows"
    refused = run(command(open_file(4, access=2) + print_bytes(8), "data"), world).output
    assert (refused[0], FILE_ERRORS[refused[4]]) == (1, "read-only")


def test_times_are_set_and_shown() -> None:
    times = "(i32.const 0) (i64.const 0) (i32.const 0) (i32.const 2) (i64.const 77) (i32.const 5)"
    stat = f"(call $set-times (local.get $b) {times} (i32.const 0)) (call $file-stat (local.get $b) (i32.const 0))"
    shown = run(command(open_file(3, how=1, access=2) + stat + print_bytes(104), "new")).output
    kind, links, size, seconds, nanoseconds = struct.unpack("<8xB7xQQ24x8xQI4x24x", shown)
    assert (FILE_TYPES[kind], links, size, seconds, nanoseconds) == ("regular-file", 1, 0, 77, 5)


def test_a_listing_has_only_the_files_of_the_job() -> None:
    names = """(loop (call $next-entry (local.get $a) (i32.const 0)) (if (i32.load8_u (i32.const 4))
        (then (call $print (i32.load (i32.const 12)) (i32.load (i32.const 16))) (br 1))))"""
    workspace = replace(NO_WORKSPACE, files=(RunFile("a", b""), RunFile("b/c", b"")))
    assert run(command(stream_of("call $list (call $root)") + names), workspace=workspace).output == b"ab"


def test_the_network_is_offline() -> None:
    socket = stream_of("call $socket (i32.const 0)")
    connect = f"(call $connect (local.get $a) (call $get-network) {'(i32.const 0)' * 13}) {print_bytes(2)}"
    resolve = f"(call $resolve (call $get-network) (i32.const {TEXT_AT}) (i32.const 4) (i32.const 0)) {print_bytes(5)}"
    ended = run(command(f"{socket} {connect} {resolve} (return (i32.const 1))", "name"))
    errors = [(failed, SOCKET_ERRORS[code]) for failed, code in (ended.output[:2], ended.output[2::4])]
    assert errors == [(1, "remote-unreachable"), (1, "temporary-resolver-failure")]
    assert (ended.status, ended.log.decode()) == (RunStatus.NONZERO_EXIT, f"quorate: {network.OFFLINE_HINT}\n")


def test_headers_keep_their_values_and_count_as_memory() -> None:
    name = f"(local.get $a) (i32.const {TEXT_AT}) (i32.const 3)"
    add = f"(call $add-header {name} (i32.const {TEXT_AT + 3}) (i32.const {{}}) (i32.const 0))"
    get = f"(call $header {name} (i32.const 0)) (local.set $b (i32.load (i32.const 0)))"
    show = "(call $print (i32.load (local.get $b)) (i32.load offset=4 (local.get $b)))"
    assert run(command(f"(local.set $a (call $headers)) {add.format(2)} {get} {show}", "keyon")).output == b"on"
    flood = command(f"(local.set $a (call $headers)) (loop {add.format(30_000)} (br 0))", "key")
    assert run(flood, limits=replace(LIMITS, memory_bytes=MIB // 4)).status is RunStatus.MEMORY_LIMIT


@pytest.mark.parametrize(
    ("word", "call"),
    [
        ("clock", "(drop (call $now))"),
        ("environment", "(call $environment (i32.const 0))"),
        ("files", open_file(1)),
        ("random", "(call $seed (i32.const 0))"),
    ],
)
def test_what_was_not_given_ends_the_run(word: str, call: str) -> None:
    code = command(f"(call $arguments (i32.const 0)) (drop (call $root)) {print_bytes(1, TEXT_AT)} {call}", "x")
    assert run(code, given=(word,)).status is RunStatus.SUCCESS
    ended = run(code, given=tuple(other for other in GIVEN if other != word))
    assert (ended.status, ended.output) == (RunStatus.NOT_GIVEN, b"x")
    assert f"--without {word}" in ended.log.decode()


@pytest.mark.parametrize(
    ("code", "status"),
    [
        ("unreachable", RunStatus.UNREACHABLE),
        ("(drop (i32.div_u (i32.const 1) (i32.load (i32.const 0))))", RunStatus.DIVISION_BY_ZERO),
        ("(drop (i32.load (i32.const -8)))", RunStatus.OUT_OF_BOUNDS),
        ("(drop (memory.grow (i32.const 9999))) unreachable", RunStatus.MEMORY_LIMIT),
        ("(call $drop-descriptor (i32.const 99))", RunStatus.ABORTED),
        ("(call $read (call $stdout) (i64.const 1) (i32.const 0))", RunStatus.ABORTED),
        (open_file(1), RunStatus.ABORTED),
        (print_bytes(70_000), RunStatus.ABORTED),
        ("(call $exit (i32.const 2))", RunStatus.ABORTED),
        ("(call $arguments (i32.const 1))", RunStatus.ABORTED),
        ("(call $poll (i32.const 0) (i32.const 0) (i32.const 0))", RunStatus.ABORTED),
        ("(call $random (i64.const -1) (i32.const 0))", RunStatus.ABORTED),
    ],
)
def test_a_trap_is_a_vote_with_a_small_bill(code: str, status: RunStatus) -> None:
    program = command(code, r"\ff")
    ended = run(program)
    assert ended.status is status
    assert ended.fuel_used < LIMITS.fuel // 100
    assert run(program) == ended


def test_an_allocator_that_calls_the_host_is_a_vote() -> None:
    leaving = """(core module $leaving (import "host" "stdout" (func $stdout (result i32)))
          (func (export "realloc") (param i32 i32 i32 i32) (result i32) (call $stdout)))
        (core instance $leaving (instantiate $leaving (with "host" (instance (export "stdout" (func $stdout))))))
        (core func $leave (canon lower (func $cli/environment "get-arguments") (memory $memory)
          (realloc (core func $leaving "realloc"))))"""
    text = command_text("(drop (call $stdout)) (call $arguments (i32.const 0))", definitions=leaving)
    ended = run(
        wat_to_wasm(text.replace('(export "arguments" (func $arguments))', '(export "arguments" (func $leave))'))
    )
    assert ended.status is RunStatus.ABORTED
    assert b"component model" in ended.log


def test_a_crash_after_a_loop_is_billed_for_the_loop() -> None:
    loop = "(loop (br_if 0 (i32.ne (local.tee $a (i32.add (local.get $a) (i32.const 1))) (i32.const 100000))))"
    used = run(command(loop)).fuel_used
    assert used <= run(command(f"{loop} (drop (i32.load (i32.const -8)))")).fuel_used <= 2 * used


def test_a_command_pays_for_each_call() -> None:
    once, twice = (run(command("(drop (call $now))" * count)).fuel_used for count in (1, 2))
    assert linker.CALL_FUEL < twice - once < linker.CALL_FUEL + 10


def test_host_calls_use_up_the_fuel() -> None:
    ended = run(command("(loop (drop (call $now)) (br 0))"), limits=replace(LIMITS, fuel=50 * linker.CALL_FUEL))
    assert (ended.status, ended.fuel_used) == (RunStatus.OUT_OF_FUEL, 50 * linker.CALL_FUEL)


@pytest.mark.slow
@pytest.mark.parametrize(("count", "status"), [(HANDLES_MAX, RunStatus.SUCCESS), (HANDLES_MAX + 1, RunStatus.ABORTED)])
def test_handles_are_limited(count: int, status: RunStatus) -> None:
    again = f"(br_if 0 (i32.ne (local.tee $a (i32.add (local.get $a) (i32.const 1))) (i32.const {count})))"
    assert (
        run(command(f"(call $drop-output-stream (call $stdout)) (loop (drop (call $stdout)) {again})")).status is status
    )


@pytest.mark.slow
def test_a_list_that_the_engine_cannot_pass_is_a_vote() -> None:
    assert run(command(print_bytes(2 * MIB, at=65_536), pages=128)).output == bytes(2 * MIB)
    ended = run(command(print_bytes(8 * MIB), pages=128))
    assert ended.status is RunStatus.ABORTED
    assert b"in one call" in ended.log


def test_all_memories_count_together() -> None:
    second = "(core module $spare (memory 2)) (core instance (instantiate $spare)) (core instance (instantiate $spare))"
    code = wat_to_wasm(command_text("", definitions=second))
    assert run(code, limits=replace(LIMITS, memory_bytes=5 * 65_536)).guest_memory_bytes == 5 * 65_536
    assert run(code, limits=replace(LIMITS, memory_bytes=4 * 65_536)).status is RunStatus.MEMORY_LIMIT


@pytest.mark.slow
def test_a_stack_overflow_and_an_exception_end_as_in_a_module() -> None:
    def ending_with(function: str) -> RunStatus:
        start = f"(core module $first (tag $tag) (func $start {function}) (start $start))"
        return run(wat_to_wasm(command_text("", definitions=f"{start} (core instance (instantiate $first))"))).status

    assert ending_with("(call $start)") is RunStatus.NATIVE_STACK_OVERFLOW
    assert ending_with("(throw $tag)") is RunStatus.UNCAUGHT_EXCEPTION


def test_a_nested_component_is_called_with_its_own_memory() -> None:
    inner = """(component $library
          (core module $code (memory (export "memory") 1)
            (func (export "realloc") (param i32 i32 i32 i32) (result i32) (i32.const 64))
            (func (export "last") (param i32 i32) (result i32) (i32.load8_u offset=63 (local.get 1))))
          (core instance $code (instantiate $code))
          (func (export "last") (param "text" string) (result u8)
            (canon lift (core func $code "last") (memory (core memory $code "memory"))
              (realloc (core func $code "realloc")))))
        (instance $library (instantiate $library))
        (core func $last (canon lower (func $library "last") (memory $memory)))"""

    def run_with(text: str) -> RunEnd:
        code = f"(call $exit-with-code (call $last (i32.const {TEXT_AT}) (i32.const 2)))"
        whole = command_text(code, text, definitions=inner)
        whole = whole.replace("(core module $main", '(core module $main (import "host" "last" (func $last (type $t)))')
        whole = whole.replace("(type $t)", "(param i32 i32) (result i32)")
        return run(
            wat_to_wasm(whole.replace('(with "host" (instance', '(with "host" (instance (export "last" (func $last))'))
        )

    assert (run_with("ab").exit_code, run_with("ab").guest_memory_bytes) == (ord("b"), 2 * 65_536)
    assert run_with(r"a\ff").status is RunStatus.ABORTED


def test_joined_segments_leave_the_data_of_another_module_alone() -> None:
    segments = "".join(f'(data (i32.const {2 * at}) "x")' for at in range(20))
    modules = f"""(core module $first (import "host" "memory" (memory 0)) (data (i32.const 1) "y"))
        (core module $second (import "host" "memory" (memory 0)) {segments})
        (core instance (instantiate $first (with "host" (instance $allocator))))
        (core instance (instantiate $second (with "host" (instance $allocator))))"""
    assert run(wat_to_wasm(command_text(print_bytes(4), definitions=modules))).output == b"xyx\0"
    own = wat_to_wasm(command_text("", definitions=f"(component (core module (memory 1) {segments}))"))
    assert b"x\0" * 19 in join_segments(own)
    assert run(own).status is RunStatus.SUCCESS


def test_a_fault_of_the_host_is_raised_and_is_no_vote(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(GuestStreams, "write", lambda *operands: 1 / 0)
    with pytest.raises(HostFault) as raised:
        run(command(print_bytes(1)))
    assert isinstance(raised.value.__cause__, ZeroDivisionError)


def test_a_component_needs_the_second_engine_and_takes_no_entry() -> None:
    with pytest.raises(MalformedModule, match="second WebAssembly engine"):
        run(command(""), limits=replace(LIMITS, engine=FIRST_ENGINE))
    with pytest.raises(InvalidField, match="only as a command"):
        run(command(""), entry="main")
    with pytest.raises(InvalidField, match="only as a command"):
        run(command(""), profile="pure")


def test_an_artefact_runs_like_its_component() -> None:
    code = command(print_bytes(2, TEXT_AT), "hi")
    loaded = engine().load(code, engine().artefact(engine().compile(code)))
    task = Task(id=b"", module=code, digest=blob_digest(code), profile=COMMAND, limits=LIMITS)
    assert list(engine().run_each(loaded, task, [b"", b""])) == [run(code)] * 2
