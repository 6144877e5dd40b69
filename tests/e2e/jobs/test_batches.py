"""`quorate submit --each` starts a batch that outlives its command, and pays for each run once."""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.e2e.jobs.test_each import SHOW
from tests.support.networks.network import Network, running, until
from tests.support.programs.runtimes import runtimes_visible
from tests.support.programs.scripts import write
from tests.support.terminal import cli_for

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.client.batches.records import find_batch, list_batches

pytestmark = pytest.mark.slow

UPPER = "import sys\ntext = open(sys.argv[1]).read()\nprint(text.upper())\nsys.exit(text == 'bad')\n"


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with runtimes_visible("python-small"), running(4) as started:
        yield started


@pytest.fixture
def typed(network, capfd, monkeypatch, tmp_path):
    """Return a function that runs a command, checks its exit code, and returns its JSON or else its text."""
    monkeypatch.chdir(tmp_path)
    write({"show.wat": SHOW.replace("(memory", f'(data (i32.const 9000) "{tmp_path}") (memory', 1)})
    cli = cli_for(capfd, monkeypatch, network.home)

    def run(line: str, error: type[errors.QuorateError] | None = None):
        done = cli(*shlex.split(line))
        assert done.code == (exit_code(error("")) if error else 0), done
        if "--json" not in line:
            return done.out + done.err
        return json.loads(done.out.splitlines()[-1] if "--watch" in line else done.out)

    yield run
    for batch in list_batches():
        cli("cancel", batch.id)


def list_feeders(batch: str) -> list[int]:
    """Return the ids of the processes that this test's commands have started for the batch."""
    folder, found = bytes(find_batch(batch).folder), []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if folder in path.read_bytes().split(b"\0"):
                found.append(int(path.parent.name))
    return found


def kill_feeder(batch: str) -> None:
    feeders = list_feeders(batch)
    os.killpg(os.getpgid(feeders[0]), signal.SIGKILL)
    until(lambda: not list_feeders(batch), 10)


def count_jobs(client, name: str) -> int:
    return sum(view.has_result for view in client.list(1000, text=name))


def test_a_batch_saves_its_results_and_the_same_command_runs_only_what_is_missing(typed, client):
    write({f"in/{number}.txt": f"number {number}" for number in range(6)} | {"in/bad.txt": "!"})
    quoted = typed("quote --json --each 'in/*.txt' show.wat")["batch"]
    started = typed("submit --json --each 'in/*.txt' --out results show.wat")
    batch = started["batch"]
    assert (started["runs"], started["most_micro"]) == (7, quoted["most_micro"])
    assert typed(f"status {batch} --watch", errors.JobFailed).count("6 done, 1 failed\n") == 1
    assert Path("results/elements/3/printed-output.txt").read_bytes()[:-8] == b"in/3.txt\0number 3"
    assert "for in/bad.txt, " in typed(f"result {batch}", errors.JobFailed)
    first = typed(f"result {batch} --json", errors.JobFailed)
    jobs = {run["job"] for run in first["elements"]}
    assert first["paid_micro"] == sum(view.paid_micro for view in client.wait_all(list(jobs)))
    assert [run["file"] for run in typed(f"list {batch} --state failed --json")["runs"]] == ["in/bad.txt"]
    assert batch in [one["batch"] for one in typed("list --json")["batches"]]

    write({"in/bad.txt": "mended"})
    assert f"batch {batch}: 1 run of 7, at most" in typed("submit --each 'in/*.txt' --out results show.wat")
    assert typed(f"status {batch} --watch --json")["done"] == 7
    assert len({run["job"] for run in typed(f"result {batch} --json")["elements"]} - jobs) == 1


def test_a_batch_whose_feeder_is_killed_goes_on_and_pays_for_each_run_once(typed, client):
    write({f"in/{number}.txt": f"number {number}" for number in range(14)} | {"upper.py": UPPER})
    command = "submit --json --each 'in/*.txt' --runtime python-small --name killed upper.py"
    batch = typed(command)["batch"]
    assert typed(command)["batch"] == batch
    assert "other files or options" in typed(command.replace("--json", "--budget 9000000"), errors.WorldError)
    kill_feeder(batch)
    assert "whose background process had ended" in typed(f"status {batch}")
    until(lambda: len(list_feeders(batch)) == 2, 30)
    worker = next(pid for pid in list_feeders(batch) if os.getpgid(pid) != pid)
    os.kill(worker, signal.SIGKILL)  # its parent starts it again
    until(lambda: find_batch(batch).read_progress().is_over, 240, 0.2)
    assert typed(f"result {batch} --json")["done"] == 14
    assert [Path(f"elements/{number}/printed-output.txt").read_text() for number in range(14)] == [
        f"NUMBER {number}\n" for number in range(14)
    ]
    assert count_jobs(client, "killed") == 14


def test_a_batch_stops_if_its_script_is_edited(typed):
    write({f"in/{number}.txt": f"number {number}" for number in range(80)} | {"upper.py": UPPER})
    batch = typed("submit --json --each 'in/*.txt' --runtime python-small upper.py")["batch"]
    until(lambda: find_batch(batch).read_progress().done, 120)
    write({"upper.py": UPPER.replace("upper", "title")})
    assert "upper.py has changed" in typed(f"status {batch} --watch", errors.UnreadableFile)
    assert {path.read_text()[:6] for path in Path("elements").glob("*/printed-output.txt")} == {"NUMBER"}


def test_a_budget_that_ends_halfway_stops_the_batch_and_a_higher_one_continues_it(typed):
    write({f"in/{number}.txt": f"number {number}" for number in range(6)} | {"upper.py": UPPER, "one.txt": "one"})
    price = typed("run --json --away --each one.txt --out probe --runtime python-small upper.py")["paid_micro"]
    command = "submit --json --each 'in/*.txt' --runtime python-small --budget {} upper.py"
    batch = typed(command.format(4 * price))["batch"]
    until(lambda: find_batch(batch).read_progress().is_over, 120, 0.2)
    stopped = typed(f"status {batch} --json")
    assert (stopped["state"], stopped["error"]["kind"]) == ("stopped", "UnaffordableJob")
    assert 0 < stopped["done"] < 6
    assert stopped["paid_micro"] <= 4 * price
    assert typed(command.format(1000 * price))["batch"] == batch
    assert typed(f"status {batch} --watch --json")["done"] == 6


def test_cancel_takes_a_batch_several_ids_and_filters(typed, client):
    write({f"in/{number}.txt": "~" for number in range(20)})
    batch = typed("submit --json --each 'in/*.txt' --name endless show.wat")["batch"]
    assert "has not ended" in typed(f"result {batch}", errors.NotFinished)
    jobs = [
        typed(f"submit --json --name single{number} --file in/0.txt show.wat in/0.txt")["job"] for number in range(3)
    ]
    typed(f"cancel {batch} ffffffffffff", errors.UnknownJob)
    assert list_feeders(batch), "a mistyped id cancels nothing"
    cancelled = typed(f"cancel {batch} {jobs[0]} --json")
    assert [one["state"] for one in (*cancelled["batches"], *cancelled["jobs"])] == ["cancelled"] * 2
    assert not list_feeders(batch)
    assert not client.list(state="open", text="endless")
    assert "cancelled 2 jobs" in typed("cancel --text single")
    typed(f"result {batch}", errors.JobCancelled)


def test_the_options_of_a_batch_count_only_before_the_program(typed):
    write({"arguments.py": "import sys\nprint(sys.argv[1:])\n", "a.txt": ""})
    job = typed("submit --json --runtime python-small arguments.py --each a.txt --out b --force")["job"]
    typed(f"status {job} --watch")
    assert "['--each', 'a.txt', '--out', 'b', '--force']" in typed(f"result {job}")
    assert "--out needs --each" in typed("submit --out b arguments.py", errors.ContradictoryOptions)
    assert "--key cannot be used" in typed("submit --each a.txt --key k arguments.py", errors.ContradictoryOptions)
