"""Which components are admitted, and how the others are refused."""

from __future__ import annotations

import contextlib
import random
from functools import cache

import pytest
from tests.support.programs.components import command, command_text

from quorate.client.drafting.wasm_programs import outline_of, program_of
from quorate.errors import ForbiddenImport, MalformedModule, MissingEntry, NotWasm, TooLarge, UserError
from quorate.execute.wasm.compile_limits import FIRST
from quorate.execute.wasm.components.structure import DEPTH_MAX
from quorate.execute.wasm.data_segments import encode_number
from quorate.execute.wasm.sections import COMPONENT_MAGIC
from quorate.execute.wasm.wasmtime_engine import WasmtimeEngine, wat_to_wasm
from quorate.model.program import Program

PRINT = "(call $print (i32.const 0) (i32.const 1))"


@cache
def engine() -> WasmtimeEngine:
    return WasmtimeEngine()


def admit(code: bytes) -> Program:
    return program_of(code, outline_of(code, "program"), "", "full")


def with_definitions(definitions: str) -> bytes:
    return wat_to_wasm(command_text("", definitions=definitions))


def nested(depth: int) -> bytes:
    code = COMPONENT_MAGIC
    for _ in range(depth - 1):
        code = COMPONENT_MAGIC + b"\x04" + encode_number(len(code)) + code
    return code


def test_a_command_is_a_program_of_the_second_engine() -> None:
    program = admit(command("(call $seed (i32.const 0))"))
    assert (program.profile, program.needs_second_engine, program.given) == (
        "command",
        True,
        ("clock", "files", "random"),
    )


@pytest.mark.parametrize(
    ("name", "fix"),
    [
        ("wasi:keyvalue/store@0.2.0", "compose it"),
        ("acme:shop/prices", "compose it"),
        ("wasi:clocks/timezone@0.2.3", "compose it"),
        ("wasi:cli/stdout@0.3.0", "release of WASI 0.2"),
        ("wasi:cli/stdout@0.2.0-rc-2023-12-05", "release of WASI 0.2"),
    ],
)
def test_another_import_is_refused_by_name(name: str, fix: str) -> None:
    with pytest.raises(ForbiddenImport, match=f"{name}.*{fix}"):
        admit(with_definitions(f'(import "{name}" (instance (export "get" (func))))'))


@pytest.mark.parametrize(
    ("name", "fix"),
    [("wasi:http/incoming-handler@0.2.3", "wasi:cli/command"), ("wasi:cli/run@0.3.0", "release of WASI 0.2")],
)
def test_a_component_that_is_no_command_is_refused_with_its_exports(name: str, fix: str) -> None:
    with pytest.raises(MissingEntry, match=f"{name}.*{fix}"):
        admit(wat_to_wasm(command_text("").replace("wasi:cli/run@0.2.3", name)))


@pytest.mark.parametrize(
    ("definitions", "words"),
    [
        ("(core func (canon waitable-set.new))", "WASI 0.3"),
        ("(type $own (resource (rep i32))) (core func (canon resource.new $own))", "resource types of its own"),
        ('(component (import "code" (core module)))', "modules or components as imports"),
        ("(core module (memory 1 1 shared))", "shared memory"),
    ],
)
def test_an_unsupported_feature_is_named_and_not_called_damaged(definitions: str, words: str) -> None:
    with pytest.raises(MalformedModule, match=words) as raised:
        admit(with_definitions(definitions))
    assert "cut short" not in str(raised.value)


@pytest.mark.parametrize(
    ("old", "new", "error", "words"),
    [
        (
            '(param "contents" (list u8))',
            '(param "contents" string)',
            ForbiddenImport,
            "output-stream.write of wasi:io",
        ),
        ("get-stdout", "get-printer", ForbiddenImport, "get-printer of wasi:cli/stdout"),
        ("(func $run (result (result))", "(func $run (result u32)", MissingEntry, "wrong type"),
        ("(func $run (result (result))", "(func $run async (result (result))", MalformedModule, "async"),
        ('(core func $main "run")', '(core func $main "absent")', MalformedModule, "does not validate"),
    ],
)
def test_wrong_types_are_refused_before_a_run(old: str, new: str, error: type[UserError], words: str) -> None:
    with pytest.raises(error, match=words):
        engine().compile(wat_to_wasm(command_text(PRINT).replace(old, new)))


def test_the_client_refuses_an_unknown_function_before_it_sends_anything() -> None:
    with pytest.raises(ForbiddenImport, match="get-printer of wasi:cli/stdout"):
        admit(wat_to_wasm(command_text(PRINT).replace("get-stdout", "get-printer")))


def test_the_first_engine_of_services_and_contracts_refuses_a_component() -> None:
    with pytest.raises(NotWasm, match="not a component"):
        outline_of(command(""), "program", FIRST)


def test_nesting_is_limited() -> None:
    assert engine().read_outline(nested(DEPTH_MAX)).is_component
    for depth in (DEPTH_MAX + 1, 2_000):
        with pytest.raises(TooLarge, match="nested too deeply"):
            admit(nested(depth))


@pytest.mark.parametrize(
    ("innermost", "what"),
    [
        ("", "instances"),
        ("(core module (memory 0)) (core instance (instantiate 0))", "memories"),
        ("(core module (table 0 funcref)) (core instance (instantiate 0))", "tables"),
        ("(type u8)" * 1_000, "definitions"),
    ],
    ids=["instances", "memories", "tables", "definitions"],
)
def test_an_exponential_number_of_instances_is_refused(innermost: str, what: str) -> None:
    twice = "(component $c{1} (instance (instantiate $c{0})) (instance (instantiate $c{0})))"
    levels = "".join(twice.format(level, level + 1) for level in range(60))
    with pytest.raises(TooLarge, match=f"too many {what}"):
        admit(with_definitions(f"(component $c0 {innermost}) {levels} (instance (instantiate $c60))"))


def test_a_component_that_is_cut_short_says_so() -> None:
    code = command(PRINT)
    for size in (5, 8, 9, len(code) // 2, len(code) - 1):
        with pytest.raises(UserError, match="cut short"):
            admit(code[:size])


@pytest.mark.slow
def test_damaged_components_raise_only_errors_for_users() -> None:
    chance, code, compiled = random.Random(81), command(PRINT), 0
    for _ in range(600):
        damaged = bytearray(code[: chance.choice((len(code), len(code), chance.randrange(1, len(code))))])
        for _ in range(chance.randrange(1, 3)):
            damaged[chance.randrange(len(damaged))] = chance.choice((0, 1, 4, 0x80, 0xFF, chance.randrange(256)))
        with contextlib.suppress(UserError):
            engine().compile(bytes(damaged))
            compiled += 1
    assert 0 < compiled < 300
