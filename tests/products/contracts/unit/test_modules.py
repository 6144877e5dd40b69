"""`quorate contract build` makes contracts of modules, and `run` calls them on this machine."""

from __future__ import annotations

import json
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest
from tests.support.bytecode.wasm_contracts import SELF, compiled, engine
from tests.support.repository import ROOT
from tests.support.terminal import Cli, cli_for

from quorate import contracts
from quorate.contracts import build_contract
from quorate.errors import UserError
from quorate.execute.contract_wasm.section import with_section
from quorate.execute.wasm.wasmtime_engine import wat_to_wasm
from quorate.language.host import Call, CallEnd, Context
from quorate.language.opcodes import Trap
from quorate.language.state import ContractState

pytestmark = pytest.mark.slow

SAME = '(func (export "same") (param i32) (result i32) local.get 0)'
WIDE = '(func (export "same") (param i64) (result i64) local.get 0)'
FLOAT = '(func (export "half") (param f64))'
BYTES = '(global (export "quorate_arguments") i32 (i32.const 8)) (func (export "f") (param i32 i32))'


def module_of(text: str, pages: int = 1) -> bytes:
    return wat_to_wasm(f'(module {text} (memory (export "memory") {pages}))')


def call_same(text: str, signatures: list[str], argument: int) -> CallEnd:
    contract, _ = build_contract(module_of(text), signatures)
    return engine().run(compiled(contract), Call("same", (argument,)), ContractState(), Context(SELF, SELF))


@pytest.fixture
def run(capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Cli:
    monkeypatch.chdir(tmp_path)
    Path("m.wasm").write_bytes(module_of(SAME))
    return cli_for(capfd, monkeypatch, tmp_path / "home")


@pytest.mark.parametrize(
    ("kind", "low", "high"),
    [("bool", 0, 1), ("i8", -128, 127), ("u16", 0, 65_535), ("i32", -(2**31), 2**31 - 1), ("u32", 0, 2**32 - 1)],
)
def test_an_argument_outside_of_its_type_aborts_and_is_never_wrapped(kind: str, low: int, high: int) -> None:
    signatures = [f"same(x: {kind}) -> {kind}"]
    for number in (low, high):
        assert call_same(SAME, signatures, number).results == (number,)
    for number in (low - 1, high + 1, 2**32):
        assert call_same(SAME, signatures, number).trap is Trap.ABORTED


def test_a_result_is_read_by_its_declared_type() -> None:
    assert call_same(SAME, [], -1).results == (-1,)
    assert call_same(SAME, ["same(x: i32) -> u32"], -1).results == (2**32 - 1,)
    assert call_same(WIDE, [], -(2**63)).results == (-(2**63),)
    assert call_same(WIDE, ["same(x: i64) -> u64"], -1).trap is Trap.ABORTED


@pytest.mark.parametrize("name", ["_initialize", "__wasm_call_ctors"])
def test_static_constructors_run_before_the_function(name: str) -> None:
    text = f"""(func (export "{name}") (i32.store (i32.const 0) (i32.const 7)))
        (func (export "same") (param i32) (result i32) (i32.load (local.get 0)))"""
    assert call_same(text, [], 0).results == (7,)


def test_only_declared_functions_can_be_called_and_debug_information_does_not_count() -> None:
    module = with_section(module_of(SAME + FLOAT), ".debug_info", bytes(5 << 20))
    contract, signatures = build_contract(module, ["same( x:u8 )->u8"])
    assert list(map(str, signatures)) == ["same(x: u8) -> u8"]
    assert len(contract) < 1000


def test_damaged_modules_and_signatures_raise_only_user_errors() -> None:
    random = Random(1)
    for _ in range(500):
        module = bytearray(module_of(SAME))
        module[random.randrange(len(module))] = random.randrange(256)
        with suppress(UserError):
            assert compiled(build_contract(bytes(module))[0])
        text = list("same(x: u32) -> i8")
        text[random.randrange(len(text))] = random.choice("(),:-> é1\n")
        with suppress(UserError):
            assert compiled(build_contract(module_of(SAME), ["".join(text)])[0])


@pytest.mark.parametrize(
    ("module", "options", "said"),
    [
        (module_of('(import "wasi_snapshot_preview1" "sched_yield" (func))' + SAME), (), "wasm32-unknown-unknown"),
        (module_of('(import "env" "mehr_epoch" (func (result i64)))' + SAME), (), "wasm_import_module"),
        (module_of(SAME + FLOAT), (), "leave it out"),
        (module_of(SAME)[:-2], (), "cut short"),
        (module_of(""), (), "no_mangle"),
        (module_of(SAME + "(func atomic.fence)"), (), "threads"),
        (module_of(SAME + f'(data "{"x" * (4 << 20)}")'), (), "for size"),
        (module_of(SAME, pages=257), (), "--limit memory=16842752"),
        (module_of(BYTES), (), "--function"),
        (module_of(BYTES), ("--function", "f(x: bytes)"), "--limit arguments=N"),
        (module_of(SAME), ("--function", "same(x: i64) -> i32"), "(i32) -> (i32)"),
        (module_of(SAME), ("--function", "same(x: f32)"), "not a valid signature"),
        (module_of(SAME), ("--function", "f" * 33 + "()"), "rename the export"),
        (module_of(SAME), ("--limit", "fuel=1"), "cycles up to"),
        (module_of(SAME), ("--limit", "state"), "NAME=NUMBER"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_refusal_names_its_fix(run: Cli, module: bytes, options: tuple[str, ...], said: str) -> None:
    Path("m.wasm").write_bytes(module)
    done = run("contract", "build", "m.wasm", *options)
    assert done.code != 0
    assert said in done.err
    assert not Path("m.contract.wasm").exists()


def test_a_source_in_rust_gets_the_command_that_compiles_it(run: Cli) -> None:
    Path("m.rs").write_text("// a contract")
    for words in (("build", "m.rs"), ("run", "m.rs", "same"), ("deploy", "m.rs")):
        assert "cdylib -O m.rs -o m.wasm" in run("contract", *words).err


def test_more_memory_needs_the_full_tier(run: Cli) -> None:
    Path("m.wasm").write_bytes(module_of(SAME, pages=257))
    assert "tier full" in run("contract", "build", "m.wasm", "--limit", "memory=16842752").out
    assert "results   4" in run("contract", "run", "m.contract.wasm", "same", "--arg", "p0=4").out


def test_a_program_builds_and_runs_a_module_by_the_public_names() -> None:
    contract, _ = build_contract(module_of(SAME), ["same(x: u8) -> u8"])
    context = contracts.Context(bytes(16), bytes(16))
    outcome = contracts.run_contract(contract, contracts.Call("same", (4,)), contracts.ContractState(), context)
    assert outcome.results == (4,)


def test_build_replaces_neither_its_input_nor_another_file(run: Cli, tmp_path: Path) -> None:
    Path("link.wasm").symlink_to("m.wasm")
    Path("m.py").write_text((ROOT / "examples/contracts/counter.py").read_text())
    for out in (str(tmp_path / "m.wasm"), "link.wasm"):
        assert "would overwrite the source" in run("contract", "build", "m.wasm", "--out", out).err
    assert "is not a contract" in run("contract", "build", "m.wasm", "--out", "m.py").err
    assert Path("m.wasm").read_bytes() == module_of(SAME)
    assert [run("contract", "build", "m.wasm").code for _ in range(2)] == [0, 0]
    assert "a contract already" in run("contract", "build", "m.contract.wasm").err


def test_a_module_runs_unbuilt_unless_its_contract_was_declared_otherwise(run: Cli) -> None:
    words = ("contract", "run", "m.wasm", "same", "--arg", "p0=-3", "--json")
    assert json.loads(run(*words).out)["results"] == [-3]
    assert "run quorate contract build" in run("contract", "deploy", "m.wasm").err
    assert run("contract", "build", "m.wasm").code == 0
    assert run(*words).code == 0
    assert run("contract", "build", "m.wasm", "--function", "same(p0: i32) -> u32").code == 0
    assert "pass m.contract.wasm" in run(*words).err


def test_an_overflow_of_the_stack_is_no_result(run: Cli) -> None:
    Path("m.wasm").write_bytes(module_of('(func (export "deep") call 0)'))
    done = run("contract", "run", "m.wasm", "deep")
    assert (done.code, done.out) == (51, "")
    assert "stack overflow" in done.err
