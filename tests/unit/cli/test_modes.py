"""The table of options and modes: its refusals, its notes, and the help pages that follow from it."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest
from tests.support.option_cases import FURTHER_OPTIONS, OPTIONS

from quorate.cli.jobs import run
from quorate.cli.jobs.mode_choice import choose_run_mode
from quorate.cli.jobs.script_arguments import split_arguments
from quorate.cli.main import main
from quorate.cli.named_options import bind_named_options
from quorate.cli.options.modes import HELP_PAGES, MODES, Mode
from quorate.cli.options.option_checks import SCOPES, note_ignored, require_honoured, spell_option
from quorate.errors import ContradictoryOptions

Captured = pytest.CaptureFixture[str]


def test_the_record_of_exit_codes_tries_every_option() -> None:
    tried = {f"--{option.partition('=')[0]}" for option in (*OPTIONS, *FURTHER_OPTIONS["run"])}
    assert tried == {"--here", *map(spell_option, SCOPES)}


def test_each_mode_has_a_text_and_each_conflict_names_an_option() -> None:
    assert set(MODES) == set(Mode)
    named = {name for scope in SCOPES.values() for name in (*scope.excludes, scope.requires) if name}
    assert named <= SCOPES.keys()


@pytest.mark.parametrize(
    ("mode", "typed", "line"),
    [
        (Mode.JOB, {"rows": ("2",)}, "--rows needs --privacy shares; fix: add --privacy shares, or omit --rows"),
        (Mode.BUNDLE, {"budget": 5}, "--budget cannot be used with --bundle.*quorate receipt --bundle FILE"),
        (Mode.AWAY, {"bundle": "a.zip"}, "fix: omit --bundle, and then run quorate receipt --bundle FILE"),
        (Mode.SHARES, {"replication": 4}, "--replication 4 cannot .*three operators always compute"),
        (Mode.MODEL, {"dir": ("a",)}, "fix: omit --dir, and pass each input with --file"),
        (Mode.JOB | Mode.SUBMIT, {"fetch": True}, "with quorate submit.*fetching needs a second run"),
        (Mode.JOB, {"array_seconds": 1}, "--array-seconds needs --array; fix: use --run-seconds"),
        (Mode.JOB, {"array": "a", "input": "b"}, "^array: --array cannot be used with --input"),
        (Mode.JOB, {"wasm": "a", "container": "b"}, "^wasm: --wasm cannot be used with --container"),
        (Mode.JOB, {"profile": "pure", "container": "b"}, "^profile: "),
        (Mode.JOB, {"send_needed": True, "skip_missing": True}, "^send-needed: "),
        (Mode.JOB, {"fetch_private": True, "skip_missing": True}, "^fetch-private: "),
        (Mode.JOB, {"fetch": True, "key": "k"}, "--fetch cannot be used with --key"),
        (Mode.JOB, {"cores": 1, "cpu_cores": 1}, "^cores: "),
        (Mode.JOB, {"public": True, "private": True}, "^public: "),
        (Mode.SAVE, {"hours": 1, "run_seconds": 1}, "^hours: "),
    ],
)
def test_a_refusal_names_the_option_and_its_fix(mode: Mode, typed: dict[str, object], line: str) -> None:
    with pytest.raises(ContradictoryOptions, match=line):
        require_honoured(mode, typed)


def test_ignored_options_share_one_note(capsys: Captured) -> None:
    note_ignored(Mode.SPLIT | Mode.QUOTE, {"runtime": "native", "fetch": True, "budget": 5})
    assert capsys.readouterr().err == "ignored  --runtime, --fetch: no effect with --privacy split\n"


@pytest.mark.slow
@pytest.mark.parametrize("line", ["hours = 1\nrun-seconds = 5", "send-needed = true\nskip-missing = true"])
def test_saved_options_may_not_conflict(line: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "home"))
    Path("a.py").write_text("print(1)")
    Path("quorate.toml").write_text(f'program = "a.py"\n{line}\n')
    assert main(["run"]) == 28
    assert "cannot be used with" in capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.parametrize("name", HELP_PAGES)
def test_the_page_of_a_mode_is_short_and_its_example_has_that_mode(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Captured
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "home"))
    monkeypatch.setenv("COLUMNS", "80")
    Path("quorate.toml").touch()
    Path("gcd.wat").write_text("(module)")
    mode = HELP_PAGES[name]
    assert main(["run", "--help", name]) == 0
    page = capsys.readouterr().out
    assert len(page.splitlines()) <= 60
    assert ("--replication" in page.split()) == (mode in SCOPES["replication"].modes)
    call = bind_named_options(run.run, split_arguments(shlex.split(MODES[mode].example))[1:])
    given = call.keywords
    chosen, _ = choose_run_mode(call.args, given["options"], given["result_options"], here=given["here"], key="")
    assert (Mode.BUNDLE if mode is Mode.WASM_BUNDLE else mode) in chosen  # the runtime is known only later
