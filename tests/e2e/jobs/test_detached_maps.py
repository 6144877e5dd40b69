"""A map that `spawn_map` starts outlives its program, and any program reads its values, or a call's, by their id."""

from __future__ import annotations

import json
import re
import runpy
import shlex
import stat
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from tests.e2e.jobs.test_batches import count_jobs, kill_feeder, list_feeders
from tests.support.networks.network import Network, running, until
from tests.support.programs.runtimes import runtimes_visible
from tests.support.terminal import cli_for

import quorate
from quorate import errors
from quorate.client.batches.batch_process import cancel_batch
from quorate.client.batches.records import find_batch, list_batches

pytestmark = pytest.mark.slow

CALLS = 24
SWEEP = f"""
import quorate


@quorate.job(runtime="python-small", name="sweep")
def divide(number, scale=1):
    return {{"ratio": scale * 60 / (number - 5), "digits": set(str(number))}}


if __name__ == "__main__":
    print(divide.spawn_map(range({CALLS}), scale=3).id)
"""
LEFT = """
import quorate


@quorate.job(runtime="python-small", parts=6)
def same(number):
    return number


calls = same.submit_map(range(6))
"""


@dataclass
class Point:
    x: int


@quorate.job(runtime="python-small", seed=7)
def locate(x):
    import random

    print("at", x)
    return Point(12 // x), random.random()


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with runtimes_visible("python-small"), running(4) as started:
        yield started


@pytest.fixture(autouse=True)
def typed(network, capfd, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(network.home))
    cli = cli_for(capfd, monkeypatch, network.home)
    yield lambda line: cli(*shlex.split(line))
    for batch in list_batches():
        cancel_batch(batch)


def run_program(text: str) -> subprocess.CompletedProcess[str]:
    Path("program.py").write_text(text)
    done = subprocess.run([sys.executable, "program.py"], capture_output=True, text=True, check=False, timeout=300)
    assert done.returncode == 0, done.stderr
    return done


def test_a_map_outlives_its_program_and_its_feeder_and_is_paid_once(typed, client):
    started = run_program(SWEEP)
    batch = started.stdout.strip()
    assert re.search(rf"batch {batch}: {CALLS} calls, at most [\d,.]+ credits", started.stderr)
    kill_feeder(find_batch(batch))
    assert not find_batch(batch).read_progress().is_over
    divide = runpy.run_path("program.py")["divide"]
    plain = divide.__wrapped__
    Path("program.py").unlink()

    calls = divide.from_id(batch)
    assert calls.succeeded() == {number: plain(number, scale=3) for number in range(CALLS) if number != 5}
    with pytest.raises(ZeroDivisionError, match="call 5") as raised:
        calls.results()
    assert isinstance(raised.value, quorate.FunctionFailed)
    until(lambda: not list_feeders(find_batch(batch)), 30)
    status = json.loads(typed(f"status {batch} --json").out)
    assert (status["done"], status["failed"], status["function"]) == (CALLS - 1, 1, "divide")
    jobs = [view for view in client.list(1000, text="sweep") if view.has_result]
    assert sum(view.elements for view in jobs) == CALLS
    assert status["paid_micro"] == sum(view.paid_micro for view in jobs) <= status["most_micro"]
    assert "call 5  failed (ZeroDivisionError" in typed(f"list {batch} --state failed").out
    assert typed(f"result {batch}").out == f'divide.from_id("{batch}").results()\n'
    stored = [path for path in find_batch(batch).folder.rglob("*") if path.name in ("arguments", "drafts", "0")]
    assert [stat.S_IMODE(path.stat().st_mode) for path in stored] == [0o600] * 3

    again = run_program(SWEEP)
    assert (again.stdout.strip(), "nothing was added" in again.stderr) == (batch, True)
    assert count_jobs(client, "sweep") == len(jobs)


def test_values_and_errors_are_those_of_a_map_and_only_a_retry_repeats_a_failure(client, capfd):
    usual = locate.submit_map([3, 0, 4])
    expected = usual.succeeded()
    calls = locate.options(receipts="receipts").spawn_map([3, 0, 4])
    capfd.readouterr()
    assert calls.succeeded() == expected
    assert sorted(capfd.readouterr().out.splitlines()) == ["at 0", "at 3", "at 4"]
    assert (str(calls.failed()[1]), calls.failed()[1].trace) == (str(usual.failed()[1]), usual.failed()[1].trace)
    assert len(list(Path("receipts").iterdir())) == len(calls.jobs)
    assert locate.from_id(calls.id).succeeded() == expected

    jobs = set(calls.jobs)
    (find_batch(calls.id).folder / "calls" / "2").unlink()
    assert "missing or damaged" in str(locate.from_id(calls.id).failed()[2])
    again = locate.spawn_map([3, 0, 4])
    assert (again.id, again.succeeded(), set(again.jobs)) == (calls.id, expected, jobs)
    assert (list(again.retry().failed()), len(again.jobs)) == ([1], len(jobs) + 1)
    assert locate.spawn_map([3, 0, 6]).id != calls.id


def test_a_retry_changes_only_limits_and_the_odds_are_printed(capfd):
    Path("table.txt").write_text("first")
    calls = locate.options(files=["table.txt"]).spawn_map([0])
    assert "operators here lies, no wrong result is accepted" in capfd.readouterr().err
    with pytest.raises(errors.InvalidField, match="can change only"):
        calls.retry(seed=8)
    assert (list(calls.retry(hours=2, memory_mib=512).failed()), len(calls.jobs)) == ([0], 2)
    Path("table.txt").write_text("second")
    with pytest.raises(errors.UnreadableFile, match="has changed since the map began"):
        calls.retry()


def test_a_budget_stops_a_map_and_a_higher_one_continues_it(client):
    probe = locate.submit(1)
    price = client.wait_settled(probe.job).paid_micro
    stopped = locate.options(budget=4 * price).spawn_map(range(1, 9))
    assert 0 < len(stopped.succeeded()) < 8
    assert "budget=" in stopped.failed()[7].fix
    assert find_batch(stopped.id).read_progress().paid_micro <= 4 * price
    continued = locate.options(budget=1000 * price).spawn_map(range(1, 9))
    assert continued.id == stopped.id
    assert [point.x for point, _ in continued.results()] == [12 // x for x in range(1, 9)]


def test_a_running_map_times_out_keeps_its_budget_and_can_be_cancelled(typed):
    @quorate.job(runtime="python-small")
    def spin(_):
        while True:
            pass

    batch = spin.spawn_map(range(5)).id
    assert spin.spawn_map(range(5)).id == batch
    with pytest.raises(errors.WorldError, match="another budget"):
        spin.options(budget=10**9).spawn_map(range(5))
    with pytest.raises(errors.WorldError, match="0 of 5 calls"):
        spin.from_id(batch).results(0)
    with pytest.raises(errors.InvalidField, match="function spin, and not to locate"):
        locate.from_id(batch)
    assert spin.from_id(batch).cancel().state == "cancelled"
    with pytest.raises(errors.JobCancelled):
        spin.from_id(batch).results()
    assert "cancelled" in typed(f"status {batch}").out


def test_a_call_that_lacks_a_file_gives_no_value():
    @quorate.job(runtime="python-small")
    def exists(letters):
        import os

        return os.path.exists("".join(reversed(letters)))

    Path("rates.txt").write_text("1")
    with pytest.raises(errors.UnsentFiles, match="files="):
        exists.spawn_map([list("txt.setar")]).results()
    with pytest.raises(errors.UnsentFiles, match="files="):
        exists.from_id(exists.submit(list("txt.setar")).id).result()


def test_a_single_call_is_read_by_the_id_of_its_job(typed, client):
    @quorate.job(runtime="python-small", name="single")
    def pair(number):
        return [number, 1 / number]

    good, bad = pair.submit(4).id, pair.submit(0).id
    assert pair.from_id(good[:12]).result() == [4, 0.25]
    with pytest.raises(ZeroDivisionError):
        pair.from_id(bad).result()
    assert count_jobs(client, "single") == 2
    shown = typed(f"result {good}").err
    assert re.search(r"value +\[4, 0.25\]", shown)
    assert eval(re.search(r"read it with (.*)", shown)[1]) == [4, 0.25]
    with pytest.raises(errors.InvalidField, match="cannot start calls"):
        pair.from_id(bad).retry()

    for part in (pair.submit_map([1, 2]), pair.options(parts=1).submit_map([1])):
        with pytest.raises(errors.InvalidField, match="spawn_map"):
            _ = part.id
        with pytest.raises(errors.InvalidField, match="a part of a map"):
            pair.from_id(part.job).results()
    with pytest.raises(errors.UnknownJob):
        pair.from_id("ffffffff")


@pytest.mark.parametrize("option", [{"here": True}, {"parts": 2}, {"shared_interpreter": True}])
def test_options_that_a_batch_cannot_honour_are_refused(option):
    with pytest.raises(errors.ContradictoryOptions, match=next(iter(option))):
        locate.options(**option).spawn_map([1])


def test_a_program_that_leaves_calls_of_a_map_warns_at_its_exit():
    assert re.search("4 of the map's 6 calls were never started; .* spawn_map", run_program(LEFT).stderr)
    assert "never started" not in run_program(LEFT + "calls.cancel()\n").stderr
    assert "never started" not in run_program(LEFT + "assert calls.results() == list(range(6))\n").stderr
