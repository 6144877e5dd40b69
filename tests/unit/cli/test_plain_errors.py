"""The errors of `run`, `submit` and `quote` are sentences, and offer `--here` if there is no network."""

from __future__ import annotations

import json
import shlex
from pathlib import Path

import pytest

from quorate.cli.main import main
from quorate.errors import DiskFull, InvalidField, QuorateError, ReplaceFix

pytestmark = pytest.mark.slow


ENDS_WITH_3 = """(module (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
  (memory (export "memory") 1) (func (export "_start") (call $exit (i32.const 3))))"""


@pytest.fixture(autouse=True)
def _without_a_network(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "none"))
    Path("my job.wat").write_text(ENDS_WITH_3)


@pytest.mark.parametrize(
    ("words", "line"),
    [
        (("--here",), "the program ended with exit code 3"),
        (("--here", "--name", "x"), "--name cannot be used with --here, which runs the job without providers; fix: "),
        (("--epsilon", "1"), "--epsilon needs --privacy split; fix: "),
        (("--out", "my job.wat"), "--out: my job.wat is not a directory"),
    ],
)
def test_an_error_is_a_sentence(capsys: pytest.CaptureFixture[str], words: tuple[str, ...], line: str) -> None:
    assert main(["run", "my job.wat", *words]) != 0
    assert capsys.readouterr().err.startswith(f"quorate: error: {line}")


def test_json_keeps_the_field(capsys: pytest.CaptureFixture[str]) -> None:
    main(["run", "my job.wat", "--here", "--name", "x", "--json"])
    assert json.loads(capsys.readouterr().out)["error"]["field"] == "name"


@pytest.mark.parametrize("verb", [("run",), ("quote",), ("--home", "elsewhere", "compute", "submit")])
def test_without_a_network_the_offered_command_runs(capsys: pytest.CaptureFixture[str], verb: tuple[str, ...]) -> None:
    main([*verb, "my job.wat", "--", "--name"])
    offered, _, others = capsys.readouterr().err.partition("on this machine: quorate ")[2].partition("; ")
    assert "quorate localnet up" in others
    assert (main(shlex.split(offered)), shlex.split(offered)[-3:]) == (51, ["my job.wat", "--", "--name"])


def test_no_command_is_offered_that_would_be_refused(capsys: pytest.CaptureFixture[str]) -> None:
    main(["run", "my job.wat", "--replication=3"])
    assert capsys.readouterr().err.endswith("--here needs no network, but does not accept --replication\n")


@pytest.mark.parametrize("form", [(), ("--json",)])
def test_the_exit_code_is_passed_on_only_if_asked(form: tuple[str, ...]) -> None:
    run = ["run", "--here", "my job.wat", *form]
    assert (main(run), main([*run, "--exit-code"]), main([*run, "--exit-code", "--fuel", "1"])) == (51, 3, 51)


@pytest.mark.parametrize(
    ("error", "fix"),
    [
        (InvalidField("wrong", field="out", fix="usual"), "better"),
        (InvalidField("wrong", field="file", fix="usual"), "usual"),
        (DiskFull("full", field="out", fix="usual"), "usual"),
    ],
)
def test_a_fix_is_replaced_only_for_the_named_kind_and_field(error: QuorateError, fix: str) -> None:
    with pytest.raises(type(error)), ReplaceFix(InvalidField, fix="better", fields=("out",)):
        raise error
    assert error.fix == fix
