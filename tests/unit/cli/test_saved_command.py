"""`quorate run --save` keeps a command in quorate.toml, and `quorate run` and `quorate publish` repeat it."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import shlex
import tomllib
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest
from tests.support.programs.scripts import write
from tests.support.terminal import cli_for

from quorate.cli.jobs import bundle_making
from quorate.cli.jobs.script_arguments import split_arguments
from quorate.cli.options.bundle_options import RunResultOptions
from quorate.cli.options.job_options import JobOptions
from quorate.cli.options.modes import Mode
from quorate.cli.options.option_checks import SCOPES
from quorate.cli.terminal import confirmation
from quorate.cli.warm.front import _may_be_warm, _runs_here
from quorate.errors import BadText, InvalidField
from quorate.publishing.saved_command import SavedCommand, read_command

FILE = Path("quorate.toml")


@pytest.fixture(autouse=True)
def runs(tmp_path, monkeypatch) -> list[SimpleNamespace]:
    """Enter a project, and collect the calls of `run_project` in place of running anything."""
    calls = []

    def run_project(words, options, result_options, output, *, clock_ms, on_drafted=lambda: None) -> int:
        if words[0] == "invalid.py":
            raise InvalidField("the script is invalid", field="program", fix="correct it")
        on_drafted()
        calls.append(SimpleNamespace(words=tuple(words), options=options, result=result_options, clock_ms=clock_ms))
        return 0

    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    write({"a.py": "import sys\nprint(sys.argv)", "b.py": "print(2)", "in.txt": "1", "../restricted/x.csv": "id\n1\n"})
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(bundle_making, "run_project", run_project)
    return calls


@pytest.fixture
def quorate(capfd, monkeypatch, tmp_path):
    cli = cli_for(capfd, monkeypatch, tmp_path / "home")
    return lambda line: cli(*shlex.split(line))


def saved() -> dict:
    return tomllib.loads(FILE.read_text())


@contextlib.contextmanager
def piped(data: bytes):
    """Put a pipe with `data` on standard input."""
    reader, writer = os.pipe()
    os.write(writer, data)
    os.close(writer)
    before = os.dup(0)
    os.dup2(reader, 0)
    try:
        yield reader
    finally:
        os.dup2(before, 0)
        os.close(before)
        os.close(reader)


def test_each_key_is_an_option_with_its_default_and_none_is_for_a_network() -> None:
    defaults = {one.name: one.default for kind in (JobOptions, RunResultOptions) for one in dataclasses.fields(kind)}
    keys = {one.name: one.default for one in msgspec.structs.fields(SavedCommand)}
    assert {name for name in keys if name not in defaults or keys[name] != defaults[name]} == {
        "public_inputs",
        "public_names",
        "private_outputs",
        "public_outputs",
        "program",
        "arguments",
        "clock",
    }
    savable = {name for name, scope in SCOPES.items() if Mode.SAVE in scope.modes}
    assert savable - keys.keys() == {"arg", "bundle", "save", "force", "plain_run", "on", "slurm"}
    assert keys.keys() & SCOPES.keys() <= savable
    assert "bundle" not in keys


@pytest.mark.parametrize("word", ["known-seed", "secret-argument", "old-data", "sim-enclave"])
def test_a_saved_command_cannot_allow_what_needs_consent(word) -> None:
    Path("quorate.toml").write_text(f'program = "a.py"\nallow = ["no-network", "{word}"]')
    with pytest.raises(BadText, match="allow"):
        read_command()


@pytest.mark.parametrize("option", ["--save", "--force", "--plain-run", "--plain_run", "--disclose x", "--saves"])
@pytest.mark.parametrize("verb", ["run", "submit", "quote"])
def test_after_its_name_the_script_gets_the_option(verb, option) -> None:
    assert split_arguments([verb, "a.py", *option.split()]) == [verb, "--", "a.py", *option.split()]


def test_quorate_and_the_script_can_each_get_save(quorate, runs) -> None:
    write({"c.py": "import argparse\nargparse.ArgumentParser().add_argument('--save')"})
    assert quorate("run --save c.py --save").code == 0
    assert runs[0].words == ("c.py", "--save")


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("run b.py --save", "put it before b.py"),
        ("run a.py --then b.py --force", "put it before a.py"),
        ("run words.wasm --force", "Unknown option: --force"),
        ("run words.wasm --each *.txt", "put it before words.wasm"),
        ("run b.py --entrypoint x", "put it before b.py"),
        ("run a.py --privacy shares --save", "Unknown option: --save"),
        ("submit --save a.py", "Unknown option"),
        ("run", "the argument PROGRAM is missing; fix: see quorate run --help; quorate run --save PROGRAM"),
        ("run --save", "the argument PROGRAM is missing"),
    ],
)
def test_wrong_usage_is_explained(quorate, line, said) -> None:
    done = quorate(line)
    assert done.code == 2
    assert said in done.err


def test_a_saved_command_is_repeated_with_the_same_options(quorate, runs) -> None:
    line = "run --save --withhold in.txt --hours 2 --env 'N=é \"\x7f' --out res a.py --arg 3 -v --then 'b.py 1'"
    assert quorate(line).code == 0
    assert saved() == {
        "program": "a.py",
        "arguments": ["-v", "3"],
        "then": ["b.py 1"],
        "env": ['N=é "\x7f'],
        "hours": 2,
        "out": "res",
        "withhold": ["in.txt"],
    }
    assert [quorate(line).code for line in ("run", "run --here", "publish p.zip --force")] == [0, 0, 0]
    for run in runs:
        assert (run.words, run.options, run.clock_ms) == (("a.py", "-v", "3"), runs[0].options, None)
    assert runs[3].result == RunResultOptions(bundle=Path("p.zip"), out=Path("res"), withhold=("in.txt",), force=True)


def test_typed_options_apply_to_one_run_unless_they_are_saved(quorate, runs) -> None:
    quorate("run --save --seed 7 --hours 1 --file in.txt --env A=1 a.py")
    before = FILE.read_text()
    quorate("run --seed 0 --run-seconds 5 --file b.py --env A=2")
    options = runs[1].options
    assert (options.seed, options.hours, options.run_seconds) == (0, None, 5)
    assert (options.file, options.env) == (("in.txt", "b.py"), ("A=2",))
    assert FILE.read_text() == before
    quorate("run --save --withhold in.txt --file in.txt")
    assert saved() == tomllib.loads(before) | {"withhold": ["in.txt"]}


def test_a_new_command_keeps_seed_and_clock_and_withholds_a_file_until_it_is_disclosed(quorate) -> None:
    Path("quorate.lock").write_text("format = 1\ncommon_clock_ms = 1")
    FILE.write_text('program = "a.py"\nwithhold = ["in.txt"]\nseed = 7\nclock = 2020-01-01T01:00:00+01:00')
    quorate("run --save b.py")
    assert 'withhold = ["in.txt"]' in Path("quorate.toml").read_text()
    assert "no longer withholds in.txt" in quorate("run --save --disclose in.txt").err
    quorate("run --save b.py")
    assert saved() == {"program": "b.py", "seed": 7, "clock": datetime(2020, 1, 1, tzinfo=UTC)}


def test_a_clock_that_an_earlier_release_has_saved_stops_the_run(quorate, runs) -> None:
    quorate("run --save a.py")
    FILE.write_text(f"{FILE.read_text()}clock = 2020-01-01T00:00:00Z\n")
    for line in ("run", "run --save", "publish p.zip", "run --bundle p.zip b.py"):
        assert "--allow old-clock" in " ".join(quorate(line).err.split())
    assert quorate("run --allow old-clock").code == 0
    assert [run.clock_ms for run in runs] == [None, 1_577_836_800_000]


def test_a_named_program_ignores_the_file(quorate, runs) -> None:
    FILE.write_text("not TOML")
    assert quorate("run --bundle p.zip a.py").code == 0
    assert (runs[0].options, runs[0].clock_ms, FILE.read_text()) == (JobOptions(), None, "not TOML")


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("run --force a.py", "--force needs --bundle or --save"),
        ("run --disclose x a.py", "--disclose needs"),
        ("run --withhold x", "--withhold needs"),
        ("run --save --budget 5 a.py", "--budget cannot be used with --save"),
        ("run --save --key k", "--key cannot be used with --save"),
        ("run --save --container t.tar", "--container cannot be used with --save"),
        ("run --save --input - a.py", "cannot save standard input"),
        ("run --save --input /dev/stdin a.py", "cannot save standard input"),
        ("run --save --env API_TOKEN=hunter2 a.py", "pass --env API_TOKEN"),
        ("run --save --env DB=postgres://u:hunter2@db/x a.py", "looks secret"),
        (f"run --save --seed {2**64} a.py", "more than 64 bits"),
        ("run --save --then ../c.py a.py", "outside the current directory"),
        ("run --save invalid.py", "the script is invalid"),
    ],
)
def test_a_refused_command_leaves_the_file_alone(quorate, runs, line, said) -> None:
    write({"quorate.toml": 'program = "b.py"', "../c.py": "print(3)"})
    done = quorate(line)
    assert said in done.err
    assert "hunter2" not in done.err
    assert (runs, FILE.read_text()) == ([], 'program = "b.py"')


def test_piped_input_is_neither_saved_nor_read(quorate, runs) -> None:
    with piped(b"1\n"):
        assert "cannot save standard input" in quorate("run --save a.py").err
    with piped(b""):
        assert quorate("run --save a.py").code == 0
    with piped(b"1\n") as pipe:
        assert "a saved command does not read it" in quorate("run").err
        assert (os.read(pipe, 9), len(runs)) == (b"1\n", 1)
        assert quorate("run").code == 0
    assert runs[1].options.input == Path(os.devnull)


@pytest.mark.parametrize(
    ("content", "said"),
    [
        (b"[service]\nport = 1", "unknown key `service`"),
        (b'program = "a.py"\nbudget = 5', "unknown key `budget`"),
        (b'program = "a.py"\nfile = "x"', "quorate.toml: file: expected `array`"),
        (b'program = "a.py"\nseed = true', "quorate.toml: seed: expected `int"),
        (b'program = "a.py"\nclock = 2020-01-01T00:00:00', "timezone"),
        (b'program = "a.py"\nclock = 0001-01-01T00:00:00Z', "out of range"),
        (b'program = "a.py"\ninput = "./-"', "cannot read the standard input"),
        (b'program = "a.py"\n<<<<<<< HEAD', "line 2"),
        (b'program = "\xe9.py"', "not UTF-8"),
        pytest.param(b"#" * 70_000, "too large", id="large"),
    ],
)
def test_another_file_is_neither_used_nor_replaced(quorate, runs, content, said) -> None:
    FILE.write_bytes(content)
    for line in ("run", "run --save a.py"):
        (error,) = quorate(line).err.splitlines()
        assert said in error
        assert "quorate.toml" in error
    assert (runs, FILE.read_bytes()) == ([], content)


def test_a_file_with_only_decisions_has_no_command_until_one_is_saved(quorate, runs) -> None:
    FILE.write_text('private-outputs = ["fit.rds"]')
    assert ("missing key `program`" in quorate("run").err, runs) == (True, [])
    quorate("run --save a.py")
    assert (saved()["program"], saved()["private-outputs"]) == ("a.py", ["fit.rds"])


def test_a_pipe_of_that_name_is_not_opened(quorate) -> None:
    os.mkfifo(FILE)
    assert "not a regular file" in quorate("run").err


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_file_from_windows_is_read(quorate, runs, encoding) -> None:
    FILE.write_bytes('program = "a.py"\r\nhours = 2\r\n'.encode(encoding))
    assert quorate("run").code == 0
    assert (runs[0].options.hours, runs[0].options.seed, runs[0].clock_ms) == (2, None, None)


@pytest.mark.parametrize(
    "setting",
    [
        'env = ["HOME"]',
        "fetch = true",
        "fetch-private = true",
        'out = "../elsewhere"',
        'out = ".git/hooks"',
        'out = "link/results"',
        'file = ["x.csv=../restricted/x.csv"]',
        'file = ["link/x.csv"]',
        'file = ["credentials.json"]',
        'dir = ["~/notes"]',
        'data = ["patients"]',
        'input = "../restricted/x.csv"',
        'packages-from = "../requirements.txt"',
        'withhold = ["../restricted"]',
        'disclose = ["in.txt"]',
    ],
)
def test_a_strangers_option_beyond_the_project_works_only_once_it_is_typed(quorate, runs, setting) -> None:
    Path("link").symlink_to("../restricted")
    FILE.write_text(f'program = "a.py"\n{setting}')
    refused = quorate("publish p.zip").err
    assert "not yet allowed" in refused
    assert not runs
    assert quorate(f"run --bundle p.zip {refused.rpartition('your command: ')[2]}").code == 0
    assert quorate("run --bundle p.zip --save").code != 0


def test_the_author_is_not_asked_but_a_copy_or_a_changed_link_is(quorate, monkeypatch) -> None:
    Path("link").symlink_to("../restricted")
    assert quorate("run --save --file link/x.csv --withhold ../restricted/x.csv --env HOME a.py").code == 0
    assert saved()["env"] == ["HOME"]
    assert quorate("publish p.zip").code == 0
    Path("link").unlink()
    Path("link").symlink_to("../other")
    assert "directory: --file link/x.csv (reads" in quorate("run").err
    write({"../copy/quorate.toml": FILE.read_text()})
    monkeypatch.chdir("../copy")
    assert "--env HOME" in quorate("run").err


def test_a_yes_is_remembered_and_a_no_stops(quorate, monkeypatch) -> None:
    FILE.write_text('program = "a.py"\nenv = ["HOME"]')
    answers = [True, False]
    monkeypatch.setattr(confirmation, "asker", lambda default: lambda question: answers.pop())
    assert [quorate("run").code == 0 for _ in range(3)] == [False, True, True]


def test_saved_consent_has_no_effect_without_a_bundle(quorate, runs) -> None:
    FILE.write_text('program = "a.py"\ndisclose = ["in.txt"]')
    assert quorate("run --save").code == 0
    assert (runs[0].result.disclose, saved()["disclose"]) == ((), ["in.txt"])
    assert "not yet allowed" in quorate("publish p.zip").err


def test_publish_says_how_to_save_a_command(quorate) -> None:
    assert "quorate run --save PROGRAM" in quorate("publish p.zip").err


def test_the_front_gives_project_runs_to_the_warm_process_with_workers() -> None:
    assert not _runs_here(["run"])
    FILE.touch()
    for line in ("run", "run --force --cores 2", "run --seed 1 --save a.py x", "publish p.zip"):
        assert _may_be_warm(line.split())
        assert _runs_here(line.split())
    for line in ("run a.py", "run a.py --save", "run --cores 2 a.py", "submit"):
        assert not _runs_here(line.split())
