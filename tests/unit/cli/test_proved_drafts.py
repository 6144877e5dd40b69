"""What `run` and `quote` make of a function of a contract, and what they refuse before any node is asked."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from tests.support.job_drafts import draft_of
from tests.support.repository import ROOT

from quorate import Job, errors
from quorate.cli.options.job_options import JobOptions
from quorate.client.draft import Draft
from quorate.client.drafting.input_sources import is_contract
from quorate.execute.contracts.outcomes import arguments_of
from quorate.model.contracts.stark import CYCLES_MAX, PROVE_MS

SCORE = str(ROOT / "examples/proofs/score.py")
FIGURES = ("bar=700", "income=90000", "debts=4000", "years=9")
FILES = {
    "logs.py": 'from mhr import export, log\n\n@export\ndef f() -> int:\n    log(b"x")\n    return 1\n',
    "long.mha": f".cycles {CYCLES_MAX + 1}\n.func f() -> 1\n PUSH 1\n RET\n",
    "script.py": "print(1)\n",
    "twice.wat": '(module (func (export "f") (param $n i32) (result i32) (i32.add (local.get $n) (local.get $n))))',
    "command.wat": '(module (memory (export "memory") 1) (func (export "_start")))',
    "main.go": "package main\n",
    "model.onnx": "",
}


@pytest.fixture(autouse=True)
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name, text in FILES.items():
        Path(name).write_text(text)


def drafted(*words: str, **options: Any) -> Draft:
    given: dict[str, Any] = {"proof": "stark", "arg": FIGURES if words[:1] == (SCORE,) else ()}
    given["public"] = options.get("proof", "stark") == "stark" and options.keys().isdisjoint(("privacy", "private"))
    return draft_of(JobOptions(**given | options), words)


def test_a_proved_job_is_public_and_gets_the_cycles_that_a_proof_can_have() -> None:
    draft = drafted(SCORE, "at_least")
    assert (draft.private, draft.proof.method, draft.proof.replicas) == (False, "stark", 1)
    assert (draft.limits.fuel, draft.timeouts.prove_ms) == (CYCLES_MAX, PROVE_MS)
    assert arguments_of(draft.input) == (90000, 4000, 9, 700)
    asked = drafted(SCORE, fuel=500, prove_seconds=9)
    assert (asked.program.entry, asked.limits.fuel, asked.timeouts.prove_ms) == ("at_least", 500, 9000)
    assert arguments_of(drafted("twice.wat", "f", arg=("n=-4",)).input) == (-4,)
    assert drafted("long.mha", fuel=100).limits.fuel == 100


@pytest.mark.parametrize(("words", "arg"), [((SCORE,), FIGURES), (("twice.wat", "f"), ("n=-4",))])
def test_arguments_are_published_only_if_the_user_says_so(words: tuple[str, ...], arg: tuple[str, ...]) -> None:
    with pytest.raises(errors.ContradictoryOptions, match=r"to everyone on the network; fix: add --public"):
        drafted(*words, arg=arg, public=False)
    assert not drafted(*words, arg=arg, public=True).private
    assert not drafted(*words, arg=arg, privacy="none").private


def test_a_file_as_an_argument_gives_its_bytes_as_it_does_for_the_check_of_the_proof() -> None:
    Path("size.py").write_text("from mhr import export\n\n@export\ndef f(data: bytes) -> int:\n    return len(data)\n")
    Path("cases.bin").write_bytes(b"\0\xff")
    assert arguments_of(drafted("size.py", arg=("data=@cases.bin",)).input) == (b"\0\xff",)
    with pytest.raises(errors.UnreadableFile, match=r"data: lost\.bin"):
        drafted("size.py", arg=("data=@lost.bin",))


def test_the_way_out_works_and_is_sealed() -> None:
    draft = drafted("logs.py", "f", proof="quorum")
    assert (draft.program.kind, draft.private, draft.timeouts.prove_ms) == ("bytecode", True, 0)


def test_the_way_out_takes_the_same_words_for_a_module() -> None:
    proved, voted = (drafted("twice.wat", "f", arg=("n=-4",), proof=proof) for proof in ("stark", "quorum"))
    assert (voted.program, voted.input, voted.private) == (proved.program, proved.input, True)
    command = drafted("command.wat", "_start", proof="quorum")
    assert (command.program.kind, command.program.profile) == ("wasm", "command")


def test_a_script_is_no_contract_even_if_its_own_module_has_the_name_of_the_language() -> None:
    assert [is_contract(Path(name)) for name in ("logs.py", "script.py")] == [True, False]
    Path("mhr.py").touch()
    assert not is_contract(Path("logs.py"))


REFUSED: list[tuple[tuple[str, ...], dict[str, Any], type[errors.QuorateError], str]] = [
    (("logs.py", "f"), {}, errors.NotProvable, r"logs\.py:5: the function f can reach LOG.*--proof confirm"),
    (("long.mha",), {}, errors.NotProvable, "cycles: .* too long to prove, because the largest proof table"),
    (
        (SCORE,),
        {"fuel": CYCLES_MAX + 1},
        errors.NotProvable,
        "fuel: .* too long to prove, because the largest proof table",
    ),
    (("script.py",), {}, errors.NotProvable, "a Python script cannot be run with proof"),
    (("command.wat",), {}, errors.NotProvable, "a WASI command cannot be run with proof"),
    (("main.go",), {}, errors.NotProvable, "source code in Go or Rust cannot be run with proof"),
    (("model.onnx",), {}, errors.NotProvable, "a model cannot be run with proof"),
    (("search",), {}, errors.NotProvable, "a function that providers sell cannot be run with proof"),
    ((), {"container": "tool.tar"}, errors.NotProvable, "a container cannot be run with proof"),
    (("twice.wat",), {}, errors.WrongArguments, "function: no function of the module was specified"),
    ((SCORE, "other"), {}, errors.UnknownFunction, "no function 'other'"),
    ((SCORE, "at_least", "9"), {}, errors.WrongArguments, "'9' follows the name of the function"),
    ((SCORE,), {"arg": FIGURES[1:]}, errors.WrongArguments, "no value for bar"),
    ((SCORE,), {"arg": (*FIGURES, "bar=1")}, errors.WrongArguments, "each name once"),
    ((SCORE,), {"arg": (*FIGURES, "age=1")}, errors.WrongArguments, "no parameter 'age'"),
    ((SCORE,), {"privacy": "sealed"}, errors.ContradictoryOptions, "privacy: .* proof reveals the arguments"),
    ((SCORE,), {"privacy": "enclave"}, errors.ContradictoryOptions, "--privacy cannot be used with --proof stark"),
    ((SCORE,), {"private": True}, errors.ContradictoryOptions, "--private cannot be used with --proof stark"),
    ((SCORE,), {"metadata": "padded"}, errors.ContradictoryOptions, "--metadata cannot be used with --proof stark"),
    ((SCORE,), {"secret": ("income=1",)}, errors.ContradictoryOptions, "secret: .*quorate proof make"),
    (
        (SCORE,),
        {"file": ("script.py",)},
        errors.ContradictoryOptions,
        "file: .* when the program is a bytecode function",
    ),
    (
        (SCORE,),
        {"replication": 3},
        errors.ContradictoryOptions,
        "replication: proof stark does not accept the option replication",
    ),
    ((SCORE,), {"proof": "trust", "prove_seconds": 1}, errors.ContradictoryOptions, "only to a job with proof stark"),
]


@pytest.mark.parametrize(("words", "options", "error", "said"), REFUSED, ids=[row[3] for row in REFUSED])
def test_what_has_no_proof_is_refused_by_name(
    words: tuple[str, ...], options: dict[str, Any], error: type[errors.QuorateError], said: str
) -> None:
    with pytest.raises(error, match=said):
        drafted(*words, **options)


def test_the_builder_publishes_no_argument_unasked_and_proves_only_bytecode() -> None:
    with pytest.raises(errors.ContradictoryOptions, match="public=True"):
        Job.builder().bytecode(SCORE, "at_least", (1, 2, 3, 4)).proof("stark").build()
    with pytest.raises(errors.NotProvable, match="kind wasm"):
        Job.builder().wasm(FILES["twice.wat"]).proof("stark").build()
