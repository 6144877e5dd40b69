"""A day at the prompt, on a real network: what `quorate run` prints, saves and advises."""

from __future__ import annotations

import io
import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest
from tests.support.networks.network import Network
from tests.support.programs import guests
from tests.support.programs.runtimes import needs_runtime, runtimes_visible
from tests.support.repository import ROOT
from tests.support.terminal import Cli, cli_for

from quorate import Quorate
from quorate.cli.jobs.progress import LiveDisplay

pytestmark = pytest.mark.slow


ONE = ("--proof", "trust")
SUMS = (str(guests.AGGREGATION), "--input", str(guests.AGGREGATION_INPUT))
SALES = ("run", "sales.py", "--file", "sales.csv")
SMALL = ("--runtime", "python-small")


@pytest.fixture(scope="module", autouse=True)
def _runtimes() -> Iterator[None]:
    with runtimes_visible():
        yield


@pytest.fixture
def _python() -> None:
    needs_runtime("python-small")


@pytest.fixture
def run(network: Network, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Cli:
    shutil.copytree(ROOT / "examples" / "sales", tmp_path, dirs_exist_ok=True)
    monkeypatch.chdir(tmp_path)
    return cli_for(capfd, monkeypatch, network.home)


def test_piped_input_reaches_the_program(network: Network) -> None:
    command = [sys.executable, "-m", "quorate", "run", str(guests.REVERSE), *ONE]
    script = ["sh", "-c", 'printf stressed | "$@"', "sh", *command]
    done = subprocess.run(script, env=os.environ | {"QUORATE_HOME": str(network.home)}, capture_output=True, timeout=60)
    assert (done.returncode, done.stdout) == (0, b"desserts")
    assert b"1 provider, unchecked" in done.stderr


def _loaded_by_script(network: Network, before: str) -> list[str]:
    """The modules that a real run of a script adds to a new process, after the statements `before`."""
    program = (
        f"import sys\nfrom quorate.cli.start import start\n{before}\nbare = set(sys.modules)\n"
        "assert start() == 0\nprint('loaded', *set(sys.modules) - bare)"
    )
    env = os.environ | {"QUORATE_HOME": str(network.home), "QUORATE_WARM_SECONDS": "0"}
    command = [sys.executable, "-c", program, *SALES]
    done = subprocess.run(command, env=env, input="", capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()[-1].split()[1:]


@pytest.mark.usefixtures("_python", "run")
def test_a_cold_script_loads_no_product(network: Network) -> None:
    loaded = _loaded_by_script(network, "assert 'quorate.products' not in sys.modules")
    assert "quorate.client.client" in loaded
    assert [name for name in loaded if name.startswith("quorate.products")] == []
    assert not {"quorate.ledger.state", "quorate.policy", "wasmtime"} & set(loaded)


@pytest.mark.usefixtures("_python", "run")
def test_the_warm_process_has_loaded_what_a_script_needs(network: Network) -> None:
    loaded = _loaded_by_script(network, "from quorate.cli.warm import process\nprocess.preload()")
    assert [name for name in loaded if name.startswith("quorate")] == []


def test_every_verb_means_the_newest_job_and_a_sealed_result_is_opened(run: Cli, client: Quorate) -> None:
    run("run", str(guests.ANSWER), *ONE, "--json")
    job = run("submit", *SUMS).out.strip()
    assert client.wait_settled(job).private
    for verb in ("status", "logs", "result", "explain", "receipt", "cancel"):
        assert json.loads(run(verb, "--json").out)["job"] == job
    assert json.loads(run("result").out)["sum"] == 752_200
    assert "What you still trust" in run("explain").out


def test_the_list_has_age_name_and_reason_and_only_the_client_has_the_name(run: Cli, network: Network) -> None:
    shutil.copy(guests.AGGREGATION, "merger-plans.wasm")
    run("run", "merger-plans.wasm", "--fuel", "1e2", *ONE)
    assert re.search(r"merger-plans.wasm +\d+ (s|min) +failed \(out of fuel\)", run("list").out.splitlines()[1])
    found = subprocess.run(["grep", "-rls", "merger-plans"], cwd=network.home, capture_output=True, text=True)
    assert [path.rpartition("/")[0] for path in found.stdout.split()] == ["client/names"]


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (
            ("--region", "Mars"),
            "region: no provider is in region Mars; the available regions are: local (rule region removed 4); fix",
        ),
        (("--memory-mib", "100000000"), "memory-mib: 100000000 MiB; limit: "),
        (
            ("--memory-mib", "10000000"),
            "memory-mib: 3 replicas need 3 independent operators, but only 0 can run this job",
        ),
        (("--budget", "1"), "budget: the job may cost up to "),
        (("--out", "sales.csv"), "out: sales.csv is not a directory"),
    ],
)
def test_a_refusal_names_its_option_and_costs_nothing(
    run: Cli, client: Quorate, words: tuple[str, ...], said: str
) -> None:
    before = len(client.list())
    assert run("run", *SUMS, *words).err.startswith(f"quorate: error: --{said}")
    assert len(client.list()) == before


def test_a_program_that_is_too_large_is_told_its_real_size(run: Cli) -> None:
    with Path("large.wasm").open("wb") as file:
        file.truncate(200_000_000)
    assert "200,000,000 bytes" in run("run", "large.wasm").err


def test_recursion_without_end_is_named(run: Cli) -> None:
    Path("deep.wat").write_text('(module (func $f (export "run") call $f))')
    assert "ran out of stack; fix: " in run("run", "deep.wat").err


@pytest.mark.usefixtures("_python")
def test_the_exit_code_of_a_script_is_passed_on_if_asked(run: Cli) -> None:
    Path("three.py").write_text("print('before'); raise SystemExit(3)")
    done = run("run", "--exit-code", "three.py", *ONE, *SMALL)
    assert (done.code, done.out, run("result").code, run("result", "--exit-code").code) == (3, "before\n", 51, 3)


def test_the_same_network_again_is_no_error(run: Cli) -> None:
    done = run("localnet", "up", "--nodes", "4")
    assert (done.code, "was already up: 4 providers" in done.out) == (0, True)
    assert len(done.err.splitlines()[-1]) <= 80


def test_the_live_line_says_what_its_clock_counts_to(
    run: Cli, client: Quorate, monkeypatch: pytest.MonkeyPatch
) -> None:
    job = run("submit", *SUMS, *ONE, "--hours", "6").out.strip()
    screen = io.StringIO()
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr(screen, "isatty", lambda: True)
    with LiveDisplay(screen) as shown:
        shown.show(msgspec.structs.replace(client.wait_settled(job), clock="run"))
    assert "of at most 6 h" in screen.getvalue()


@pytest.mark.usefixtures("_python")
def test_a_script_gives_what_python_gives_between_two_lines_of_ours(run: Cli) -> None:
    done = run(*SALES, *SMALL)
    table = Path("by_region.csv").read_bytes()
    assert (done.code, done.out) == (0, subprocess.check_output([sys.executable, "sales.py"], text=True))
    assert table == Path("by_region.csv").read_bytes()
    sealed, further, end = done.err.splitlines()
    assert further.strip() == "up to all 4 in a dispute, or if some are away or slow; --operators limits them"
    assert re.fullmatch(r"sealed   sales.py, sales.csv \(.*\); only the 3 operators that run it can read them", sealed)
    assert re.fullmatch(
        r"done     in .*s; 3 of [34] agree.*; (0\.\d+ credits|not paid yet); new file by_region.csv", end
    )


@pytest.mark.usefixtures("_python")
def test_a_result_replaces_a_file_of_the_user_until_that_is_undone(run: Cli) -> None:
    mine = Path("by_region.csv")
    mine.write_text("mine")
    assert "replaced by_region.csv; quorate undo restores" in " ".join(run(*SALES, *SMALL, *ONE).err.split())
    assert run("result", "--out", "a/b").err == "saved    new file a/b/by_region.csv\n"
    assert mine.read_text() == Path("a/b/by_region.csv").read_text()
    assert (run("undo").code, mine.read_text()) == (0, "mine")
    again = run("result")  # the file has changed since the job began
    assert (again.code, "the result is in by_region.1.csv" in again.err, mine.read_text()) == (29, True, "mine")


@pytest.mark.usefixtures("_python")
def test_arguments_and_environment_reach_the_script(run: Cli, network: Network) -> None:
    Path("show.py").write_text(
        "import os, sys\nprint(sys.argv, [os.getenv(name) for name in ('A', 'COLUMNS', 'QUORATE_HOME')])\n"
        "print('logged', file=sys.stderr)"
    )
    ours = ("--home", str(network.home), "--env", "A=b=c", "--env", "COLUMNS", *ONE, *SMALL)
    done = run("run", "show.py", "3", *ours, "--", "--json", "--help", "--home", "--")
    assert done.out == "['show.py', '3', '--json', '--help', '--home', '--'] ['b=c', '80', None]\n"
    assert done.err.count("logged\n") == 1


@pytest.mark.usefixtures("_python")
@pytest.mark.parametrize(
    ("script", "limit", "fix"),
    [
        ("for _ in range(100_000): pass", ("--fuel", "1e8"), "--fuel 1e9"),
        ("x = bytearray(140 << 20)", ("--memory-mib", "128"), "--memory-mib 256"),
        ("print('x' * 2000)", ("--output-kib", "1"), "--output-kib 10"),
    ],
)
def test_the_advised_option_mends_the_failure(run: Cli, script: str, limit: tuple[str, str], fix: str) -> None:
    Path("much.py").write_text(script)
    done = run("run", "much.py", *ONE, *SMALL, *limit)
    assert (done.code, done.err.rpartition("; fix: ")[2]) == (51, f"pass {fix}\n")
    assert run("run", "much.py", *ONE, *SMALL, *fix.split()).code == 0


@pytest.mark.usefixtures("_python")
def test_a_script_that_fails_shows_its_traceback_its_reason_and_the_fix(run: Cli) -> None:
    done = run("run", "sales.py", "--skip-missing", *ONE, *SMALL)
    assert (done.code, done.err.count("Traceback")) == (51, 1)
    assert re.search(r"exit code 1: FileNotFoundError: .*sales.csv'; fix: send the file with --file", done.err)
    followed = run("logs", "-f")
    assert (followed.code, followed.err.splitlines()[-1]) == (51, done.err.splitlines()[-1])
