"""`quorate submit --each` starts a batch that outlives its command, and pays for each run once."""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.e2e.jobs.test_each import SHOW
from tests.support.commands import is_refused
from tests.support.networks.network import QUICK_REFUNDS, Network, running, until
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import write
from tests.support.terminal import cli_for

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.client.batches import batch_process
from quorate.client.batches.records import Batch, find_batch, list_batches
from quorate.client.each import file_drafts

pytestmark = pytest.mark.slow

UPPER = "import sys\ntext = open(sys.argv[1]).read()\nprint(text.upper())\nsys.exit(text == 'bad')\n"


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with native_visible("python-small"), running(4, users=2, windows=QUICK_REFUNDS) as started:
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


def list_feeders(batch: Batch) -> list[int]:
    """Return the ids of the processes that this test's commands have started for the batch."""
    folder, found = bytes(batch.folder), []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if folder in path.read_bytes().split(b"\0"):
                found.append(int(path.parent.name))
    return found


def kill_feeder(batch: Batch) -> None:
    feeders = list_feeders(batch)
    os.killpg(os.getpgid(feeders[0]), signal.SIGKILL)
    until(lambda: not list_feeders(batch), 10)


def count_jobs(client, name: str) -> int:
    return sum(view.has_result for view in client.list(1000, text=name))


def test_a_quote_gives_the_odds_of_a_check_and_for_a_vote_only_those_of_one_job(typed):
    write({f"in/{number}.txt": "text" for number in range(40)})
    line = "--each 'in/*.txt' show.wat"
    checked = " ".join(typed(f"quote {line}").split())
    assert "If 1 of the 4 operators here lies, no wrong result is accepted" in checked
    assert "3 operators can read each input, and up to all 4" in checked
    voted = " ".join(typed(f"quote --colluders 50% --replication 3 --threshold 2 {line}").split())
    assert "If 2 of the 4 operators here collude" in voted
    assert "This holds for one job" in voted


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


def test_the_directory_of_the_results_exists_although_no_run_has_written_anything(typed):
    silent = '(module (import "wasi_snapshot_preview1" "proc_exit" (func (param i32))) (memory (export "memory") 1)'
    write({"a.txt": "a", "silent.wat": f'{silent} (func (export "_start")))'})
    batch = typed("submit --json --each '*.txt' --out results silent.wat")["batch"]
    assert typed(f"status {batch} --watch --json")["done"] == 1
    assert os.listdir(typed(f"result {batch} --json")["directory"]) == []


def test_a_batch_whose_feeder_is_killed_goes_on_and_pays_for_each_run_once(typed, client):
    write({f"in/{number}.txt": f"number {number}" for number in range(14)} | {"upper.py": UPPER})
    command = "submit --json --each 'in/*.txt' --runtime python-small --name killed upper.py"
    batch = typed(command)["batch"]
    assert typed(command)["batch"] == batch
    assert "other files or options" in typed(command.replace("--json", "--budget 9000000"), errors.WorldError)
    kill_feeder(find_batch(batch))
    other = command.replace("upper.py", "upper.py {} other")
    assert f"batch {batch} is writing its results" in typed(other.replace("--json", ""), errors.WorldError)
    assert "whose background process had ended" in typed(f"status {batch}")
    until(lambda: len(list_feeders(find_batch(batch))) == 2, 30)
    worker = next(pid for pid in list_feeders(find_batch(batch)) if os.getpgid(pid) != pid)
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


def test_a_budget_that_ends_halfway_stops_the_batch_and_a_higher_one_continues_it(typed, client):
    write({f"in/{number}.txt": f"number {number}" for number in range(6)} | {"upper.py": UPPER, "one.txt": "one"})
    price = typed("run --json --away --each one.txt --out probe --runtime python-small upper.py")["paid_micro"]
    command = "submit --json --each 'in/*.txt' --runtime python-small --name halfway --budget {} upper.py"
    before_micro = client.account().balance_micro
    batch = typed(command.format(4 * price))["batch"]
    until(lambda: find_batch(batch).read_progress().is_over, 120, 0.2)
    stopped = typed(f"status {batch} --json")
    assert (stopped["state"], stopped["error"]["kind"]) == ("stopped", "UnaffordableJob")
    assert 0 < stopped["done"] < 6
    assert not stopped["failed"], "no run is started with too little fuel"
    assert stopped["paid_micro"] <= 4 * price
    assert typed(command.format(1000 * price))["batch"] == batch
    ended = typed(f"status {batch} --watch --json")
    assert (ended["done"], count_jobs(client, "halfway")) == (6, 6)
    assert ended["paid_micro"] == before_micro - client.account().balance_micro


def test_a_balance_that_ends_halfway_stops_the_batch_before_a_run_lacks_fuel(typed, network, client):
    """All runs must have one price. So all four members must agree, as a round otherwise pays three or four, and the
    output limit is too high for an array. The balance is set only when no refund can raise it any more."""
    write({f"in/{number}.txt": f"number {number}" for number in range(8)} | {"one.txt": "one"})
    # Fuel is charged rounded up to a power of two, and varies a little between runs. This uses about 1.4 * 2**31.
    write({"count.py": "print(sum(range(1_400_000)))\n"})
    job = "--proof quorum --replication 4 --threshold 4 --output-kib 65536 --runtime python-small count.py"
    typed(f"run --json --away --each one.txt --out probe {job}")
    newest_first = [client.wait_settled(view.job) for view in client.list(1000)]
    price = newest_first[0].paid_micro
    lender = network.client("client-2")
    saved_micro = client.account().balance_micro - 11 * price // 2
    client.send(saved_micro, lender.parties.requester.hex())
    try:
        batch = typed(f"submit --json --each 'in/*.txt' {job}")["batch"]
        assert "your balance does not cover" in typed(f"status {batch} --watch", errors.UnaffordableJob)
    finally:
        lender.send(saved_micro, client.parties.requester.hex())
    stopped = find_batch(batch).read_progress()
    assert 0 < stopped.done < 8
    assert stopped.paid_micro == stopped.done * price
    assert not stopped.failed


def test_a_native_script_with_a_limit_of_hours_gets_one_job_for_each_file(typed, client):
    write({f"sets/{number}.csv": f"x\n{number}\n" for number in range(2)} | {"fit.py": UPPER})
    printed = typed("submit --each 'sets/*.csv' --away --hours 2 fit.py")
    batch = find_batch(printed.split()[0])
    assert f"started  batch {batch.id}: 2 runs, at most " in printed
    assert typed(f"status {batch.id} --watch").endswith("2 done\n")
    assert Path("elements/1/printed-output.txt").read_text() == "X\n1\n\n"
    assert [view.elements for view in client.wait_all([run.job for run in batch.list_runs()])] == [1, 1]


def test_an_array_of_runs_that_turn_out_long_has_fuel_for_about_a_minute(typed, client):
    """The largest files go first. Their runs are short, so the endless runs of the small files are packed."""
    write({f"in/{number}.txt": "short" if number < 5 else "~" for number in range(69)})
    batch = find_batch(typed("submit --json --each 'in/*.txt' --hours 2 show.wat")["batch"])
    job = until(lambda: next((run.job for run in batch.list_runs() if run.element and run.job), None), 120, 0.1)
    assert client.status(job).price_max_micro < batch.read_order().run_most_micro / 100


def test_a_million_files_are_refused_at_once(typed, network, monkeypatch):
    write({f"files/{number}": "" for number in range(1000)})
    Path("in").mkdir()
    for number in range(1000):
        Path(f"in/{number}").symlink_to("../files")
    before = len(list_batches(network.home))
    listed = []
    list_directory = os.scandir
    monkeypatch.setattr(os, "scandir", lambda path: listed.append(path) or list_directory(path))
    assert "100,000 files" in typed("submit --each 'in/*/*' show.wat", errors.TooLarge)
    assert 100 < len(listed) < 500, "the search stops at the limit"
    assert len(list_batches(network.home)) == before


def test_a_pattern_that_matches_files_twice_leaves_none_out(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(file_drafts, "FILES_MAX", 3)
    names = [f"in/{number}/data.txt" for number in range(3)]
    write(dict.fromkeys(names, ""))
    assert [file.name for file in file_drafts.find_files("**/**/**/data.txt", Path("elements"))] == names
    write({"in/3/data.txt": ""})
    with pytest.raises(errors.TooLarge):
        file_drafts.find_files("**/**/**/data.txt", Path("elements"))


def test_two_commands_at_once_start_one_batch(typed, network, client):
    write({f"in/{number}.txt": f"number {number}" for number in range(3)})
    command = [sys.executable, "-m", "quorate", *shlex.split("submit --each 'in/*.txt' --name twice show.wat")]
    environment = os.environ | {"QUORATE_HOME": str(network.home)}
    both = [subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) for _ in "ab"]
    (batch,) = {process.communicate()[0].decode().strip() for process in both}
    assert [process.returncode for process in both] == [0, 0]
    assert typed(f"status {batch} --watch --json")["done"] == 3
    assert sum(view.elements for view in client.list(text="twice")) == 3


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount a small disk")
def test_a_batch_waits_while_a_disk_is_full(typed, network, client):
    """The directory `results` and the directory of the batches are small disks, which only these commands see."""
    write({f"in/{number}.txt": f"number {number}" for number in range(3)})
    batches = network.home / "client" / "batches"
    batches.mkdir(exist_ok=True)
    Path("results").mkdir()
    mounts = "".join(f"mount -t tmpfs -o size=4m none {folder} && " for folder in ("results", batches))
    mount = ("unshare", "--mount", "sh", "-c", f"{mounts}echo && cat")
    with subprocess.Popen(mount, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline()
        inside = ("nsenter", f"--target={holder.pid}", "--mount", "--wd", sys.executable, "-m", "quorate")
        results_filler = Path(f"/proc/{holder.pid}/cwd/results/filler")
        batches_filler = Path(f"/proc/{holder.pid}/root{batches}/filler")

        def run(line: str) -> subprocess.CompletedProcess[str]:
            command = (*inside, "--home", str(network.home), *shlex.split(line))
            return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)

        submit = "submit --each 'in/*.txt' --out results --name full show.wat"
        fill(results_filler)
        fill(batches_filler)
        is_refused(run(submit), "DiskFull", "fix: free some space")
        batches_filler.unlink()
        batch = run(submit).stdout.strip()
        try:
            until(lambda: "waiting for free disk space: " in run(f"status {batch}").stdout, 60, 1)
            fill(batches_filler)
            results_filler.unlink()
            assert f"waiting for free space on the disk of {batches}" in run(f"status {batch}").stdout
            batches_filler.unlink()
            assert run(f"status {batch} --watch").stdout.endswith("3 done\n")
        finally:
            run(f"cancel {batch}")
        assert (results_filler.parent / "elements/2/printed-output.txt").read_bytes()[:-8] == b"in/2.txt\0number 2"
    assert sum(view.elements for view in client.list(text="full") if view.has_result) == 3


def fill(path: Path) -> None:
    with pytest.raises(OSError, match="No space left"):
        path.write_bytes(bytes(8 << 20))


def test_a_batch_waits_for_a_pool_that_has_disappeared(typed, network, client):
    write({f"in/{number}.txt": f"number {number}" for number in range(12)})
    before_micro = client.account().balance_micro
    batch = find_batch(typed("submit --json --each 'in/*.txt' --output-kib 65536 --name gone show.wat")["batch"])
    for name in network.providers:
        network.kill(name)
    try:
        until(lambda: "back online" in batch.read_progress().waits_for, 120, 0.2)
        assert "; waiting for operators to come back online: operator-" in typed(f"status {batch.id}")
    finally:
        for name in network.providers:
            network.respawn(name)
    ended = typed(f"status {batch.id} --watch --json")
    assert (ended["done"], count_jobs(client, "gone")) == (12, 12)
    assert ended["paid_micro"] == before_micro - client.account().balance_micro


def test_a_cancel_that_was_interrupted_leaves_a_clear_state(typed):
    write({"in/endless.txt": "~"})
    batch = typed("submit --json --each 'in/*.txt' show.wat")["batch"]
    with batch_process.stop_feeder(find_batch(batch)):
        pass
    assert f"run quorate cancel {batch} again" in typed(f"status {batch} --watch", errors.WorldError)
    assert typed(f"cancel {batch} --json")["state"] == "cancelled"


def test_cancel_takes_a_batch_several_ids_and_filters(typed, client):
    write({f"in/{number}.txt": "~" for number in range(20)})
    batch = typed("submit --json --each 'in/*.txt' --name endless show.wat")["batch"]
    assert "has not ended" in typed(f"result {batch}", errors.NotFinished)
    jobs = [
        typed(f"submit --json --name single{number} --file in/0.txt show.wat in/0.txt")["job"] for number in range(3)
    ]
    typed(f"cancel {batch} ffffffffffff", errors.UnknownJob)
    assert list_feeders(find_batch(batch)), "a mistyped id cancels nothing"
    cancelled = typed(f"cancel {batch} {jobs[0]} --json")
    assert [one["state"] for one in (*cancelled["batches"], *cancelled["jobs"])] == ["cancelled"] * 2
    assert not list_feeders(find_batch(batch))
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
