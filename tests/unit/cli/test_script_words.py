"""The words behind a script's name are divided between Quorate and the script, and a real doubt stops."""

import re
import shlex

import pytest
from tests.support.programs.scripts import write

from quorate.cli.command_tree import OPTIONS
from quorate.cli.jobs import compute
from quorate.cli.jobs.script_arguments import _EVERYWHERE, _options_of, split_arguments
from quorate.cli.main import main
from quorate.cli.options.usage_errors import TAKE_PROGRAMS, WrongUsage

pytestmark = pytest.mark.slow


PARSER = "import argparse\np = argparse.ArgumentParser({})\np.add_argument({})\n"


@pytest.fixture(autouse=True)
def _scripts(tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    write({"echo.py": "import sys\nprint(sys.argv)", "mute.py": "print('--hours')", "kit/__main__.py": "import echo"})


def words_for(command: str) -> str:
    return shlex.join(split_arguments(shlex.split(command)))


@pytest.mark.parametrize(
    ("given", "meant"),
    [
        ("run echo.py -v a -n5 --epochs=3 --low -2.5", "run -- echo.py -v a -n5 --epochs=3 --low -2.5"),
        ("run --here -m kit --month 3 --file a.csv b", "run --here --file a.csv -- '-m kit' --month 3 b"),
        ("submit echo.py -v --key k -- --key l -- x", "submit --key k -- echo.py -v --key l -- x"),
        ("--home h compute quote echo.py --details -v", "--home h compute quote --details -- echo.py -v"),
        ("run echo.py --details --run_seconds=3", "run --run_seconds=3 -- echo.py --details"),
        ("run mute.py --hours 6", "run --hours 6 -- mute.py"),
        ("run python3 -u echo.py x", "run -- echo.py x"),
        ("run -- python -m kit --hours 6", "run -- '-m kit' --hours 6"),
    ],
)
def test_what_quorate_does_not_know_goes_to_the_script(given, meant) -> None:
    assert words_for(given) == meant


@pytest.mark.parametrize(
    "given",
    [
        "run a.wasm --epochs 3",
        "run --epochs 3 echo.py",
        "run --container a.tar -- python echo.py -v",
        "run echo.py --privacy shares -v",
        "status echo.py -v",
        "run -m",
    ],
)
def test_other_commands_stay_as_they_are(given) -> None:
    assert words_for(given) == given


@pytest.mark.parametrize(
    ("source", "option"),
    [
        (PARSER.format("", "'--hours'"), "--hours 6"),
        (PARSER.format("", "'--output'"), "--out=x"),
        (PARSER.format("", "'x'"), "--help"),
        ("for k in {'seed': 1}:\n " + PARSER.format("", "f'--{k}'").replace("\n", "; "), "--seed 1"),
        ("import click\n@click.option('--json/--no-json')\ndef f(json): ...", "--json"),
        ("import typer\ndef main(name: str = ''): ...\ntyper.run(main)", "--name x"),
        ("import fire\nclass A:\n def go(self, input_type): ...\nfire.Fire(A)", "--input-type x"),
        ("'''Usage: a.py [--data=<d>]'''\nfrom docopt import docopt", "--data x"),
        ("import getopt, sys\ngetopt.getopt(sys.argv[1:], '', ['input='])", "--input x"),
        ("from sys import argv\nprint('--json' in argv)", "--json"),
        ("import sys\na = sys.argv\nprint({a[1][2:]: a[2]}.get('hours'))", "--hours 3"),
        ("import sys\nprint(sys.argv[1].lstrip('-') == 'hours')", "--hours 3"),
    ],
)
def test_an_option_of_both_stops_with_a_command_for_each(source, option) -> None:
    write({"a.py": "import settings", "settings.py": source})
    with pytest.raises(WrongUsage, match=r"both Quorate and a\.py accept --") as doubt:
        words_for(f"run a.py x --here {option} y")
    theirs, ours = re.findall("`quorate (.*?)`", str(doubt.value))
    assert words_for(theirs) == theirs == f"run --here a.py -- x {option} y"
    assert words_for(ours) == ours == f"run --here {option} a.py -- x y"


def test_two_hyphens_before_plain_words_settle_no_doubt() -> None:
    write({"a.py": PARSER.format("", "'--hours'")})
    with pytest.raises(WrongUsage, match=r"`quorate run a\.py -- --hours 3 x`"):
        words_for("run a.py --hours 3 -- x")


@pytest.mark.parametrize(
    ("source", "rest"),
    [
        (PARSER.format("", "'--file'"), "--file a.csv -- --file a.csv"),
        (PARSER.format("", "'--file'"), "--file a.csv -- a.csv"),
        (PARSER.format("", "'--file'"), "--file a.csv -- --rows 3"),
        ("import sys\nprint('file', sys.argv[2:])", "--file a.csv"),
        (PARSER.format("", "'--file', default='a.csv'"), "--file a.csv"),
        (PARSER.format("allow_abbrev=False", "'--files'"), "--file a.csv"),
        (PARSER.format("", "'file', help='as with --file'"), "--file a.csv"),
        ("import typer\ndef load(file): ...\ndef main(): ...\ntyper.run(main)", "--file a.csv"),
    ],
)
def test_no_doubt_is_made_up(source, rest) -> None:
    write({"a.py": source})
    assert words_for(f"run a.py {rest}").startswith("run --file a.csv -- a.py")


@pytest.mark.parametrize(
    ("rest", "said"),
    [
        ("echo.py --privcy shares", "Did you mean --privacy?"),
        ("mute.py --budgt 5", "Did you mean --budget?"),
        ("echo.py --memory 99", "Did you mean --memory-mib?"),
        ("mute.py --timeout 5", "mute.py reads no arguments"),
    ],
)
def test_a_misspelt_option_is_not_passed_on(rest, said, capsys) -> None:
    assert main(["run", *rest.split()]) == 2
    assert said in capsys.readouterr().err


def test_a_similar_option_of_the_script_is_passed_on() -> None:
    write({"a.py": PARSER.format("", "'--seeds'")})
    assert words_for("run a.py --seeds 3") == "run -- a.py --seeds 3"


@pytest.mark.parametrize("verb", sorted(TAKE_PROGRAMS))
def test_the_options_are_those_that_cyclopts_reads(verb) -> None:
    arguments = compute.app[verb].assemble_argument_collection(default_parameter=OPTIONS)
    read = {name: one.hint is not bool for one in arguments if not one.children for name in one.names if name[0] == "-"}
    assert _options_of(verb) == read | _EVERYWHERE


def test_a_pattern_of_vote_on_that_the_shell_has_expanded_is_refused(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("a.txt", "b.txt", "fit.py"):
        (tmp_path / name).touch()
    for line in ("--container t.tar --vote-on x y -- sh -c true", "--vote-on a.txt b.txt fit.py"):
        with pytest.raises(WrongUsage, match="--vote-on takes one pattern"):
            split_arguments(["run", *line.split()])
    for line in ("--container t.tar --vote-on a.txt -- cat b.txt", "--vote-on a.txt fit.py"):
        assert split_arguments(["run", *line.split()]) == ["run", *line.split()]
    (tmp_path / "fit.py").write_text("import sys; print(sys.argv)")
    for line in ("fit.py --vote-on a.txt b.txt", "--vote-on fit.py fit.py", "--vote-on=a.txt b.txt"):
        assert split_arguments(["run", *line.split()])[-1] == line.split()[-1]
