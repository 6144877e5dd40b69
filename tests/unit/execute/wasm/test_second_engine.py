"""The second engine runs wasmtime's default features exactly, and every other feature is refused by its name."""

import asyncio
import io
import platform
import random
import tempfile

import msgspec
import pytest

from quorate import Job
from quorate.crypto.digests import blob_digest
from quorate.errors import ForbiddenImport, MalformedModule, TooLarge, UnlinkedImport, UserError
from quorate.execute.engine import COMMAND, Limits, Task
from quorate.execute.pool import compiler
from quorate.execute.pool.placement import PoolSettings
from quorate.execute.pool.pool import WorkerPool
from quorate.execute.wasm import wasmtime_engine
from quorate.execute.wasm.admission import admit_module
from quorate.execute.wasm.compile_limits import CONTRACTS, DEFAULT, FIRST
from quorate.execute.wasm.engine_fingerprint import behaviour_of, read_second_vectors
from quorate.execute.wasm.link_check import import_name
from quorate.execute.wasm.wasmtime_engine import WasmtimeEngine, wat_to_wasm
from quorate.model.program import RUNS_SECOND_ENGINE
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import encode
from quorate.model.serialization.minimum_protocol import protocol_of
from quorate.model.units import MIB

pytestmark = pytest.mark.slow

RUN = '(func (export "run") (result i32) i32.const 42)'
STEPS = read_second_vectors().modules["steps"]
ENTRIES = [name for name, vector in read_second_vectors().vectors.items() if vector.modules == ("steps",)]


def module_with(text):
    return wat_to_wasm(f"(module {text} {RUN})")


def padded(module, size_bytes):
    size = size_bytes + 1
    return module + bytes([0, *(size >> shift & 0x7F | 0x80 for shift in (0, 7, 14)), size >> 21]) + bytes(size)


def task_of(module, entry="", **limits):
    allowed = Limits(**{"memory_bytes": 2 * MIB, "fuel": 10**7, "engine": 2} | limits)
    return Task(id=b"", module=module, digest=blob_digest(module), entry=entry, limits=allowed)


def program_of(module, *dependencies):
    builder = Job.builder().wasm(module).private_input(b"").with_ownership_proof()
    for dependency in dependencies:
        builder.dependency(dependency)
    return builder.build().program


def refusal_of(module):
    with pytest.raises(MalformedModule) as raised:
        admit_module(module, DEFAULT)
    return str(raised.value)


@pytest.mark.parametrize(
    "text",
    [
        "(memory 1) (func (atomic.fence))",
        "(memory 1) (memory 1)",
        "(memory i64 1)",
        "(type (struct (field i8)))",
        "(type $f (func)) (func (param (ref $f)))",
        "(func (result i64 i64) (i64.mul_wide_u (i64.const 1) (i64.const 1)))",
        "(table 1 exnref)",  # valid with the released settings, but refused by the released parser
    ],
)
def test_a_new_feature_needs_the_capability_and_protocol_13(text):
    module = module_with(text)
    program = program_of(module)
    assert RUNS_SECOND_ENGINE in program.capabilities
    assert protocol_of(program) == 13
    engine = WasmtimeEngine()
    assert engine.run(engine.compile(module), task_of(module)).output == b"*\0\0\0"
    with pytest.raises(MalformedModule, match="its job names the first"):
        engine.run(engine.compile(module), task_of(module, engine=1))
    for guard in (FIRST, CONTRACTS):
        with pytest.raises(MalformedModule):
            WasmtimeEngine(guard).validate(module)


def test_a_released_module_keeps_its_job():
    program = program_of(module_with("(memory 1) (tag) (func (throw 0))"))
    assert program.capabilities == ("wasm:pure",)
    assert protocol_of(program) == 9
    assert b"engine" not in encode(program)


def test_a_dependency_decides_too():
    library = module_with("(memory 1) (memory 1)")
    importer = (
        f'(module (import "{import_name(blob_digest(library))}" "run" (func (result i32))) (export "run" (func 0)))'
    )
    assert RUNS_SECOND_ENGINE in program_of(wat_to_wasm(importer), library).capabilities


def test_types_that_only_one_module_defines_are_not_linked():
    library = wat_to_wasm('(module (type $open (sub (func))) (func (export "run") (type $open)))')
    text = f'(module (type {{}}) (import "{import_name(blob_digest(library))}" "run" (func (type 0))) {RUN})'
    with pytest.raises(UnlinkedImport, match="only that module defines"):
        program_of(wat_to_wasm(text.format("(func)")), library)
    with pytest.raises(ForbiddenImport, match="only this module defines"):
        program_of(wat_to_wasm(text.format("(sub (func))")), library)


@pytest.mark.parametrize("padding_bytes", [0, MIB])
@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("(memory 1 1 shared)", "shared memory"),
        ('(import "env" "memory" (memory 1 1 shared))', "shared memory"),
        ("(memory 1 (pagesize 1))", "custom page sizes"),
        ("(tag) (func try try throw 0 delegate 0 catch 0 rethrow 0 catch_all end)", "legacy exception handling"),
        ("(type $f (func)) (type (cont $f))", "stack switching" if platform.machine() == "x86_64" else "unfinished"),
    ],
)
def test_other_features_are_refused_by_name(text, name, padding_bytes):
    said = refusal_of(padded(module_with(text), padding_bytes))
    assert name in said
    assert "cut short" not in said


def test_a_file_that_is_cut_short_is_called_so():
    assert "cut short" in refusal_of(STEPS[: len(STEPS) // 2])


def test_nesting_is_counted_among_new_instructions():
    def nest(depth):
        opening = "block (result (ref null $s)) (drop (i32.atomic.load 1 offset=11 (i32.const 0))) " * depth
        return module_with(
            f"(type $s (struct)) (memory 1) (memory 1) (func {opening} struct.new $s {'end ' * depth} drop)"
        )

    assert admit_module(nest(DEFAULT.depth), DEFAULT).engine == 2
    with pytest.raises(TooLarge, match="nested blocks"):
        admit_module(nest(DEFAULT.depth + 1), DEFAULT)


def test_damaged_bytes_raise_only_user_errors():
    draw = random.Random(81)
    refused = 0
    for _ in range(1500):
        damaged = bytearray(STEPS)
        for _ in range(draw.randint(1, 3)):
            damaged[draw.randrange(8, len(damaged))] = draw.randrange(256)
        try:
            admit_module(bytes(damaged), DEFAULT)
        except UserError:
            refused += 1
    assert 1000 < refused < 1500


def test_ends_and_crash_bills_depend_on_neither_layout_nor_cache_nor_earlier_runs(monkeypatch):
    def run_all(engine, program, entries):
        return {entry: engine.run(program, task_of(STEPS, entry, bills_crashes_by_use=True)) for entry in entries}

    wide = WasmtimeEngine()
    program = wide.compile(STEPS)
    ends = run_all(wide, program, ENTRIES)
    assert run_all(wide, wide.load(STEPS, wide.artefact(program)), reversed(ENTRIES)) == ends
    monkeypatch.setattr(wasmtime_engine, "address_space_is_wide", lambda: False)
    compact = WasmtimeEngine()
    assert run_all(compact, compact.compile(STEPS), ENTRIES) == ends
    assert ends["failed cast"].fuel_used == ends["atomic wait"].fuel_used == 1024
    assert ends["failed cast"].log == b"quorate: the program cast a reference to a type that it does not have\n"
    assert ends["full heap"].status is RunStatus.MEMORY_LIMIT
    assert ends["one limit for all memories"].output == b"\xff" * 4
    assert 3 * 65_536 < ends["collections"].guest_memory_bytes <= 2 * MIB


def test_a_start_function_writes_from_the_exported_memory():
    module = wat_to_wasm(
        """(module (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
        (type $box (struct)) (memory 1) (memory $own (export "memory") 1) (memory 1)
        (data (memory $own) (i32.const 0) "\\08\\00\\00\\00\\02\\00\\00\\00hi")
        (func $say (export "_start")
          (drop (struct.new $box)) (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 16))))
        (start $say))"""
    )
    engine = WasmtimeEngine()
    ended = engine.run(engine.compile(module), msgspec.structs.replace(task_of(module), profile=COMMAND))
    assert ended.output == b"hihi"


def test_a_pool_shows_the_vectors_of_both_engines_and_prepares_large_modules():
    large = padded(STEPS, MIB)

    async def run_all():
        pool = WorkerPool(PoolSettings(slots=1))
        await pool.start()
        try:
            assert (await behaviour_of(pool)).differences == ()
            assert (await behaviour_of(pool, read_second_vectors())).differences == ()
            assert (await pool.run(task_of(large, "collections"))).status is RunStatus.SUCCESS
            with pytest.raises(MalformedModule, match="its job names the first"):
                await pool.run(task_of(large, "collections", engine=1))
            with pytest.raises(MalformedModule, match="shared memory"):
                await pool.run(task_of(padded(module_with("(memory 1 1 shared)"), MIB)))
        finally:
            await pool.close()

    asyncio.run(run_all())


def test_machine_code_is_the_same_on_any_number_of_threads(monkeypatch):
    def compile_on(cores):
        monkeypatch.setattr(compiler, "count_cores", lambda: cores)
        with tempfile.TemporaryFile() as code:
            asyncio.run(compiler.compile_module(STEPS, code))
            code.seek(0)
            return code.read()

    assert compile_on(1) == compile_on(4)


def test_the_compiler_of_services_refuses_new_features():
    with pytest.raises(MalformedModule, match="not a function type"):
        asyncio.run(compiler.compile_module(STEPS, io.BytesIO(), PoolSettings(engine=1)))
