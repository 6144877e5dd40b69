"""The options for batches change no released command, and an empty value is not taken for an absent one."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate import errors
from quorate.cli.jobs import compute, run
from quorate.cli.jobs.job_ids import JobFilter
from quorate.cli.jobs.script_arguments import split_arguments
from quorate.cli.options.batch_options import BatchOptions, RunSources
from quorate.cli.options.option_checks import BEFORE_PROGRAM
from quorate.cli.options.usage_errors import WrongUsage


@pytest.fixture(autouse=True)
def empty_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "home"))


@pytest.mark.parametrize("command", ["submit", "quote"])
def test_late_options_go_to_the_script(command: str) -> None:
    Path("fit.py").write_text("import sys\nprint(sys.argv)\n")
    for option in sorted({*BEFORE_PROGRAM, "--force"}):
        assert split_arguments([command, "fit.py", option, "x"]) == [command, "--", "fit.py", option, "x"]
    assert split_arguments(["submit", "fit.py", "--out", "x"]) == ["submit", "--", "fit.py", "--out", "x"]


@pytest.mark.parametrize("command", ["submit", "quote"])
def test_only_released_options_may_follow_a_container(command: str) -> None:
    released = [command, "--container", "image.tar", "count", "--octave"]
    assert split_arguments(released) == released
    with pytest.raises(WrongUsage, match="--each"):
        split_arguments([*released, "--each", "x"])


def test_empty_values_cancel_and_submit_nothing() -> None:
    for only in (JobFilter(text=""), JobFilter(text="", hours=2), JobFilter(state="")):
        with pytest.raises(errors.InvalidField, match="empty"):
            compute.cancel(only=only)
    with pytest.raises(errors.InvalidField, match="empty"):
        run.submit("fit.py", batch_options=BatchOptions(each=""))
    with pytest.raises(errors.InvalidField, match="empty"):
        run.quote("fit.py", sources=RunSources(each=""))


def test_a_pattern_that_the_shell_has_expanded_is_named() -> None:
    for name in ("a.txt", "b.txt", "fit.py"):
        Path(name).touch()
    with pytest.raises(errors.InvalidField, match="expanded the pattern"):
        run.submit("b.txt", "fit.py", batch_options=BatchOptions(each="a.txt"))


def test_submit_notes_an_each_that_goes_to_the_program(capsys: pytest.CaptureFixture[str]) -> None:
    for words, is_noted in ((["--each", "*.txt"], True), (["--eachother"], False)):
        with pytest.raises(errors.UserError, match=r"absent\.wasm"):
            run.submit("absent.wasm", *words)
        assert ("--each goes to your program" in capsys.readouterr().err) is is_noted
