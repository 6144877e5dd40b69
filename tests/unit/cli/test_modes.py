"""The table of options and modes: its refusals, its notes, and the help pages that follow from it."""

from __future__ import annotations

import ast
import shlex
from pathlib import Path

import pytest
from tests.support.option_cases import FURTHER_OPTIONS, OPTIONS, stopping_before_jobs
from tests.support.repository import SOURCE

from quorate.cli.jobs import run
from quorate.cli.jobs.mode_choice import choose_job_mode, choose_run_mode
from quorate.cli.jobs.script_arguments import split_arguments
from quorate.cli.main import main
from quorate.cli.named_options import bind_named_options
from quorate.cli.options.job_options import JobOptions
from quorate.cli.options.modes import HELP_PAGES, MODES, Mode
from quorate.cli.options.option_checks import SCOPES, require_honoured, spell_option
from quorate.errors import ContradictoryOptions

Captured = pytest.CaptureFixture[str]

AFTER_PROGRAM = """
    --decimal --separator --quotes --header-row --encoding --sheet --missing --totals --rows --skip-rows --where
    --footnotes --hidden --uneven --places --range --categories --file --dir --data --env --name --runtime --cores
    --then --as-of --nearest-versions --python-version --packages-from --container --without --send-needed
    --skip-missing --fetch --fetch-private --seed --input --array --input-type --output-type --secret --privacy
    --operators --anonymous --metadata --public --repeatable --same-processor --replication --proof --threshold --bond
    --away --one-in --allow --measurement --cut --epsilon --samples --hours --run-seconds --memory-mib --fuel
    --array-seconds --output-kib --cpu-cores --storage-mib --bandwidth-kib --gpu-units --region --label --no-ray
    --match-seconds --transfer-seconds --verify-seconds --prove-seconds --budget --buy --price --bid-seconds --batch
    --from --until --machines --resume --dependency --entry --profile --tier --wasm --arg --private --out --exit-code
    --bundle --withhold --key
"""
"""The options that release 0.6.1 takes after a script's name. Never add one: it may be an option of a user's script."""


def test_the_record_of_exit_codes_tries_every_option() -> None:
    tried = {f"--{option.partition('=')[0]}" for option in (*OPTIONS, *FURTHER_OPTIONS["run"])}
    assert tried == {"--here", *map(spell_option, SCOPES)}


def test_each_mode_has_a_text_and_each_conflict_names_an_option() -> None:
    assert set(MODES) == set(Mode)
    named = {name for scope in SCOPES.values() for name in (*scope.excludes, scope.requires) if name}
    assert named <= SCOPES.keys()


def test_a_new_option_counts_only_before_the_program() -> None:
    anywhere = {spell_option(name) for name, scope in SCOPES.items() if not scope.is_before_program}
    assert anywhere == set(AFTER_PROGRAM.split())


@pytest.mark.parametrize("name", ["modes.py", "job_options.py", "bundle_options.py"])
def test_no_scope_admits_a_new_mode_by_naming_only_the_modes_that_refuse(name: str) -> None:
    nodes = list(ast.walk(ast.parse((SOURCE / "cli/options" / name).read_text())))
    subtracted = [node.right for node in nodes if isinstance(node, ast.BinOp) and isinstance(node.op, ast.BitAnd)]
    inverted = [node for node in nodes if isinstance(node, ast.UnaryOp) and isinstance(node.op, ast.Invert)]
    assert [ast.unparse(node) for node in inverted if node not in subtracted] == []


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
        (Mode.JOB, {"fetch_private": True, "key": "a"}, "^fetch-private: "),
        (Mode.JOB, {"fetch": True, "key": "k"}, "--fetch cannot be used with --key, because fetching needs a second"),
        (Mode.PROJECT, {"away": True}, "fix: omit --away, or save the command with --save and then run"),
        (Mode.PROJECT, {"key": "k"}, "fix: omit --key$"),
        (Mode.PROJECT, {"public": True}, "fix: omit --public, or use providers with quorate run --each PATTERN"),
        (Mode.PROJECT, {"budget": 5}, "use providers with quorate run --away, or with quorate run --each"),
        (Mode.BUNDLE, {"sheet": "1"}, "--sheet needs --privacy shares; fix: omit --sheet$"),
        (Mode.BUNDLE | Mode.WASM_BUNDLE, {"cut": "1,2"}, "--cut needs --privacy split"),
        (Mode.JOB, {"cores": 1, "cpu_cores": 1}, "^cores: "),
        (Mode.JOB, {"public": True, "private": True}, "^public: "),
        (Mode.SAVE, {"hours": 1, "run_seconds": 1}, "^hours: "),
    ],
)
def test_a_refusal_names_the_option_and_its_fix(mode: Mode, typed: dict[str, object], line: str) -> None:
    with pytest.raises(ContradictoryOptions, match=line):
        require_honoured(mode, typed)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "refusal"),
    [
        ("run --allow cut-text e.wat", "--allow cut-text applies only to an .onnx model"),
        ("run --allow cut-text --here e.wat", "--allow cut-text applies only"),
        ("run --allow cut-text --each *.txt e.wat", "--allow cut-text applies only"),
        ("quote --allow cut-text whisper-small", "--allow cut-text applies only"),
        ("run --allow ray --public e.wat", "--allow ray applies only to a sealed job"),
        ("run --allow ray --privacy shares a.py", "--allow ray applies only"),
        ("submit --allow ray --privacy none --each *.txt e.wat", "--allow ray applies only"),
        ("submit --allow ray --no-ray e.wat", "--allow ray cannot be used with --no-ray"),
    ],
)
def test_an_allowance_without_effect_is_refused(line: str, refusal: str, tmp_path: Path, capsys: Captured) -> None:
    with stopping_before_jobs(tmp_path):
        Path("e.wat").write_text("(module)")
        assert main(line.split()) == 28
    assert refusal in capsys.readouterr().err


@pytest.mark.parametrize("privacy", [None, "enclave", "split", "shares,split"])
def test_a_sealed_model_may_allow_a_cut_text_and_ray(privacy: str | None) -> None:
    choose_job_mode(["m.onnx"], JobOptions(allow=("cut-text", "ray"), privacy=privacy), Mode.NONE, {})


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
    assert mode in chosen


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("run translate hello --epsilon 3", "--epsilon needs --privacy split"),
        ("run --fetch --key k embed hello", "fetching needs a second run"),
        ("run --withhold a.txt embed hello", "--withhold needs --bundle or --save"),
        ("run --proof stark --force script.py", "--force needs --bundle or --save"),
        ("run --withhold a.txt --privacy bogus script.py", "--withhold needs --bundle or --save"),
    ],
)
def test_a_misplaced_option_is_refused_before_the_program_is_examined(
    line: str, said: str, tmp_path: Path, capsys: Captured
) -> None:
    (tmp_path / "script.py").write_text("print(1)")
    with stopping_before_jobs(tmp_path):
        assert main(line.split()) == 28
    error = capsys.readouterr().err
    assert said in error
    assert "--here" not in error


@pytest.mark.slow
@pytest.mark.parametrize("line", ["run --help bogus", "submit --help shares", "quote --help here", "run --help"])
def test_help_says_when_a_word_has_no_page(line: str, capsys: Captured) -> None:
    words = line.split()
    assert main(words) == 0
    printed = capsys.readouterr()
    assert "Usage" in printed.out
    note = f"no help page for {words[-1]}; quorate run --help MODE has pages for job, here"
    assert (note in printed.err) if words[2:] else not printed.err
