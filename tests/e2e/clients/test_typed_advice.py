"""Provokes the refusals that print a command, and types each command into a shell as it was printed.

It must succeed, at once or after new stops whose advice works. Advice to add an option is followed too.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

import pytest
from tests.support.advice import list_texts
from tests.support.fakes.download_server import serving
from tests.support.networks.network import running
from tests.support.patience import HUNG_S
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import write

pytestmark = pytest.mark.slow

STOPS_MAX = 4
PLACEHOLDERS = {"NEW_DIRECTORY": "new", "DIR": "new", "FILE": "../b.zip", "PROGRAM": "a.py"}
_OPTIONS = r"(?: --(?:allow|env|file|dir|out|bundle) [\w./-]+| --[a-z-]+)"
ADVICE = re.compile(
    r"`(?P<quoted>quorate [^`]+)`|(?:type|machine): (?P<typed>quorate .*?)(?=; |$)"
    rf"|(?P<named>quorate (?:result(?: [0-9a-f]{{8,}})?|undo|run(?= --save| --bundle)){_OPTIONS}*(?: PROGRAM)?)"
    rf"|(?:add|accept the result with)(?P<added>{_OPTIONS}+)|again with(?: quorate run)?(?P<again>{_OPTIONS}+)"
    r"|pass (?P<new>--[a-z-]+) in place of (?P<old>--[a-z-]+)"
)


class Case(NamedTuple):
    """After the shell commands `before`, `line` is refused by the code at `places`, which offers `ways` ways out."""

    places: str
    files: Mapping[str, str | bytes]
    line: str
    ways: int
    before: str = ""


RUN = "quorate run --runtime python-small"
SUBMIT = "quorate submit --runtime python-small"
WAIT = "quorate status --watch"
RESULT_OF_OLDER = f"job=$({SUBMIT} a.py) && {WAIT} && {RUN} other.py"
SAVE = "echo 'program = \"a.py\"' > quorate.toml"
PUBLISH = "quorate publish --force ../b.zip"

READS = {"a.py": "import os; print(os.path.exists('n.csv') and open('n.csv').read())", "n.csv": "7"}
READS_OUTSIDE = {"a.py": READS["a.py"].replace("n.csv", "../.n.csv"), "../.n.csv": "7"}
LOOKS = {"a.py": "import os; print(os.path.exists(bytes.fromhex('6e2e637376').decode()))", "n.csv": "7"}
FOLLOWS = {
    "a.py": "name = 'd/' + str(0)\nwhile name.startswith('d'):\n    name = open(name).read()",
    **{f"d/{number}": f"d/{number + 1}" for number in range(4)},
    "d/4": "end",
}
VARIABLE = {"a.py": "import os; print(os.getenv('THRESHOLD'))"}
HIDDEN_VARIABLE = {"a.py": "import os; print(os.getenv('threshold'.upper()))"}
DOWNLOADS = {
    "a.py": "import urllib.request as web\ntry: print(web.urlopen('URL/rates.csv').read())\nexcept Exception: print(0)"
}
ALL_AT_ONCE = {"a.py": "\n".join(one["a.py"] for one in (LOOKS, HIDDEN_VARIABLE, DOWNLOADS)), "n.csv": "7"}
SECRET = {"a.py": "import secrets; print(secrets.token_hex())"}
LOCALE = {"a.py": "import locale; locale.setlocale(locale.LC_ALL, 'pt_BR')"}
GENERATES = {"a.py": "open('tables.py', 'w').write('1')"}
LINKS_OUTSIDE = {"a.py": "import os; os.symlink('../../far', 'link')"}
OPTION = {"a.py": "import argparse\np = argparse.ArgumentParser()\np.add_argument('--name')\np.parse_known_args()"}
ROWS = {"a.py": "import sys; print(sys.argv[1:])", "t.csv": "path\nn.csv\n", "n.csv": "7"}
OLD_ROWS = {"a.py": ROWS["a.py"], "t.csv": "name,age\nMüller,1\nSøren,2\n".encode("cp1252")}
PRINTS = {"a.py": "print(7)"}

UNSENT = "scripts/file_consent.py:_unsent_error cli/terminal/confirmation.py:command_with"
UNSET = "scripts/settings/user_variables.py:with_variables"
FETCH = "client/drafting/unsent_files.py:with_downloads"
STORED = "client/records/network_attempts.py:stored_result_error"
UNCLEAR = "cli/jobs/script_arguments.py:_refuse_ambiguous_options"
UNNAMED = (
    "publishing/private_data/disclosure.py:_suggest_options publishing/private_data/decisions.py:advise "
    "cli/terminal/confirmation.py:advise_options"
)
DERIVED = "publishing/private_data/derived_outputs.py:require_answers"
CASES = {
    "run: a file": Case(UNSENT, READS, f"{RUN} a.py", 2),
    "run: a file outside": Case(UNSENT, READS_OUTSIDE, f"{RUN} --send-needed a.py", 2),
    "run: further files": Case("client/local/missing_file_reruns.py:_fix", FOLLOWS, f"{RUN} --send-needed a.py", 1),
    "run: a variable": Case(UNSET, VARIABLE, f"{RUN} a.py", 2),
    "run: a download": Case(FETCH, DOWNLOADS, f"{RUN} --send-needed a.py", 2),
    "run: a download, without files": Case(FETCH, DOWNLOADS, f"{RUN} --here --skip-missing a.py", 2),
    "run: a secret": Case("", SECRET, f"{RUN} --here --seed 1 a.py", 1),
    "run: a locale": Case("", LOCALE, f"{RUN} --here a.py", 1),
    "run: generated code": Case("", GENERATES, f"{RUN} a.py", 1),
    "run: no network": Case("cli/main.py:_advise_here", PRINTS, f"QUORATE_HOME=../none {RUN} a.py", 1),
    "run: whose option": Case(UNCLEAR, OPTION, f"{RUN} a.py --name x", 2),
    "run: a misspelt option": Case(UNCLEAR, OPTION, f"{RUN} --here a.py --hourz 1", 1),
    "run: a command's option": Case(
        "cli/jobs/script_arguments.py:_refuse_shared_options", {}, "quorate run --save echo a --cores 1", 2
    ),
    "run: no program": Case("cli/jobs/mode_choice.py:_find_project_mode", PRINTS, "quorate run", 1),
    "run: an encoding": Case(
        "cli/jobs/table_questions.py:add_command", OLD_ROWS, "quorate run --each-row t.csv a.py {name}", 1
    ),
    "run: unnamed data": Case(UNNAMED, READS, "quorate run --bundle ../b.zip a.py", 2),
    "run: a download in a batch": Case(STORED, DOWNLOADS | {"in/x": ""}, f"{RUN} --away --each 'in/*' a.py", 2),
    "run: a download in a chain": Case(FETCH, DOWNLOADS, f"{RUN} --checkpoint-exit-code 85 a.py", 2),
    "run: a file, with a key": Case("", LOOKS, f"{RUN} --key $RANDOM$RANDOM a.py", 2),
    "submit: a file": Case(UNSENT, READS, f"{SUBMIT} a.py", 2),
    "submit: the files of rows": Case(
        "cli/jobs/sweep_options.py:require_consent", ROWS, f"{SUBMIT} --each-row t.csv a.py {{path}}", 1
    ),
    "result: a file": Case("", LOOKS, "quorate result JOB", 2, RESULT_OF_OLDER),
    "result: a download": Case(STORED, DOWNLOADS, "quorate result JOB", 2, RESULT_OF_OLDER),
    "result: all at once": Case(STORED, ALL_AT_ONCE, "quorate result JOB", 2, RESULT_OF_OLDER),
    "result: a link": Case("", LINKS_OUTSIDE, "quorate result JOB", 1, RESULT_OF_OLDER),
    "undo: a file in the way": Case(
        "cli/undo.py:undo",
        {"a.py": "open('d/x', 'w').write('new')", "d/x": "old"},
        "quorate undo; code=$?; rm d; exit $code",
        1,
        f"{RUN} --here --dir d a.py && rm -r d && touch d",
    ),
    "publish: no command": Case("cli/publish.py:publish", PRINTS, PUBLISH, 2),
    "publish: no program": Case("publishing/recipes.py:choose_saved_command", PRINTS, PUBLISH, 1, "touch quorate.toml"),
    "publish: unnamed data": Case(UNNAMED, READS, PUBLISH, 2, SAVE),
    "publish: derived results": Case(DERIVED, READS, f"{PUBLISH} --withhold n.csv", 2, SAVE),
    "publish: a file outside": Case(UNSENT, READS_OUTSIDE, PUBLISH, 2, SAVE),
    "publish: a variable": Case(UNSET, VARIABLE, PUBLISH, 2, SAVE),
    "publish: a download": Case(FETCH, DOWNLOADS, PUBLISH, 2, SAVE),
}

NOT_PROVOKED = {
    "it belongs to another command, to the API, or to Python": """
        cli/access/team.py:copy cli/command_tree.py:ROOT_EPILOGUE client/functions/ client/job_forms.py
        client/runs_api.py client/teams/ dashboard/ products/ files/proof_files.py:read_some publishing/ssh_signing.py
        client/drafting/request_to_job.py:_command_step client/drafting/request_to_job.py:_python_step
        scripts/languages/python/file_needs.py:require_uploads client/submission/preemption.py:resumed
        publishing/making.py:_require_seed_consent publishing/recipe_runs.py:read_run
        publishing/writing.py:read_voted_run client/results/large_files.py:write_into
    """,
    "it only names a command, or its help": """
        cli/jobs/job_ids.py:_find_own_newest cli/options/job_options.py:FOR_FETCHING files/script_source.py:PYTHON_2_FIX
        publishing/private_data/derived_outputs.py:require_none_withheld publishing/saved_command.py:_REPAIR
        node/roles/provider/runs.py:named
    """,
    "its command shows what a failed run has left, and so fails too": """
        client/chains/chain_runs.py:_stop_chain client/formatting/run_endings.py:program_error
    """,
    "it needs a model, an SSH host, a new release of a package, a failing disk or an interruption": """
        client/drafting/weight_files.py:refuse_weights execute/models/inputs.py:_refuse_media
        cli/hosts/starting.py:_make_out_relative client/chains/chain_runs.py:require_same_terms
        client/results/save_plan.py:build_out_error
        client/results/result_files.py node/roles/requester/result_fetcher.py client/results/result_chunks.py
    """,
}
"""The beginnings of the other places that print a command, by reason. test_advised_commands.py parses theirs."""


def test_each_place_that_prints_a_command_has_a_case() -> None:
    command = re.compile(r"quorate (\{\}$|(run|submit|result|undo|publish)\b)")
    places = {one.place for one in list_texts() if one.is_fix and command.search(one.text)}
    exempt = tuple(" ".join(NOT_PROVOKED.values()).split())
    provoked = {place for case in CASES.values() for place in case.places.split()}
    assert {place for place in places if not place.startswith(exempt)} == provoked


@pytest.fixture(scope="module")
def network():
    with native_visible("python-small"), running(3) as started:
        yield started


@pytest.fixture(scope="module")
def url():
    with serving() as server:
        yield server.url


def type_line(line: str) -> subprocess.CompletedProcess[str]:
    script = f'quorate() {{ "{sys.executable}" -m quorate "$@"; }}\n{line}'
    return subprocess.run(
        ["bash", "-c", script], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=HUNG_S
    )


def read_stop(done: subprocess.CompletedProcess[str]) -> str:
    return done.stderr.rpartition("quorate: error: ")[2].strip()


def list_ways(line: str, stop: str) -> list[str]:
    """Return the command lines that the fix in `stop` asks for, after `line` was refused."""
    ways = []
    for found in ADVICE.finditer(stop.partition("fix: ")[2]):
        if found["added"]:
            way = re.sub(r"quorate \w+", lambda start, found=found: start[0] + found["added"], line, count=1)
        elif found["again"]:
            way = f"{RUN}{found['again']} a.py"
        elif found["new"]:
            way = line.replace(found["old"], found["new"])
        else:
            way = found["quoted"] or found["typed"] or found["named"]
        ways.append(re.sub(r"\b[A-Z_]+\b", lambda word: PLACEHOLDERS.get(word[0], word[0]), way))
    return ways


def provoke(case: Case, folder: Path, url: str) -> tuple[str, str]:
    """Return the refused line and its error, in a new directory."""
    folder.mkdir(parents=True)
    os.chdir(folder)
    write({name: one.replace("URL", url) if isinstance(one, str) else one for name, one in case.files.items()})
    write({"other.py": "print('another job')"})
    before = type_line(f"{case.before or 'true'} && echo $job")
    assert before.returncode == 0, before.stderr
    line = case.line.replace("JOB", before.stdout.splitlines()[-1])
    refused = type_line(line)
    assert refused.returncode, refused
    return line, read_stop(refused)


def follow(line: str, stops: list[str]) -> None:
    done = type_line(line)
    print(
        "TRACE", stops[-1], "\n  ->", line, "\n  =", done.returncode, read_stop(done)[-300:] if done.returncode else ""
    )
    assert "another job" not in done.stdout, (line, stops)
    if done.returncode:
        stop = read_stop(done)
        ways = list_ways(line, stop)
        assert (stop in stops, bool(ways), len(stops) < STOPS_MAX) == (False, True, True), (line, stop, stops)
        follow(ways[-1], [*stops, stop])


@pytest.mark.parametrize("name", CASES)
def test_each_way_out_of_a_refusal_works(name, network, url, tmp_path, monkeypatch):
    case = CASES[name]
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(network.home))
    monkeypatch.setenv("THRESHOLD", "0.01")
    for number in range(case.ways):
        line, stop = provoke(case, tmp_path / str(number) / "work", url)
        ways = list_ways(line, stop)
        assert len(ways) == case.ways, (stop, ways)
        follow(ways[number], [stop])
