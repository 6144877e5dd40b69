"""`--proof confirm` on a real network: batches, single jobs, chains and maps, with providers that lie."""

from __future__ import annotations

import json
import runpy
import shlex
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest
import wasmtime
from tests.e2e.jobs.test_each import SHOW
from tests.e2e.jobs.test_sweeps import finish, read_index, write_image
from tests.support.networks import rogue_provider
from tests.support.networks.dashboards import dashboard
from tests.support.networks.network import QUICK_REFUNDS, Network, running, until
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import write
from tests.support.terminal import cli_for

from quorate import Job, errors
from quorate.api.error_codes import exit_code
from quorate.client.batches import starting
from quorate.client.batches.confirmer import Confirmer
from quorate.client.batches.copy_store import CopyStore
from quorate.client.batches.records import find_batch, list_batches
from quorate.model.units import MIB
from quorate.node.deployment.configs import Switches
from quorate.node.roles.requester.buying.spot_checks import COUNTED

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

LIE = "as agreed among us"
SQUARE = "import sys, time\nprint(int(sys.argv[1]) ** 2)\nopen('time.txt', 'w').write(repr(time.time()))\n"
COUNT = """import os, sys, time
count = int(open("state").read()) + 1 if os.path.exists("state") else 1
open("state", "w").write(str(count))
open("time.txt", "w").write(repr(time.time()))
print("segment", count)
sys.exit(85 if count < 3 else 0)
"""
CLOCK = """(module
  (import "wasi_snapshot_preview1" "clock_time_get" (func $clock (param i32 i64 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
  (memory (export "memory") 1) (data (i32.const 0) "\\10\\00\\00\\00\\08\\00\\00\\00")
  (func (export "_start")
    (drop (call $clock (i32.const 0) (i64.const 1) (i32.const 16)))
    (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"""


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    entry = (rogue_provider.__file__,)
    with (
        native_visible("python-small"),
        running(6, windows=QUICK_REFUNDS, switches=Switches(containers=True), provider_entry=entry) as started,
    ):
        started.draw_evenly()  # the node must not remember the liars of one test in the next
        started.await_standing()
        yield started


@pytest.fixture
def typed(network, capfd, monkeypatch, tmp_path):
    """Return a function that runs a command, checks its exit code, and returns what it has printed."""
    monkeypatch.chdir(tmp_path)
    cli = cli_for(capfd, monkeypatch, network.home)

    def run(line: str, error: type[errors.QuorateError] | None = None):
        done = cli(*shlex.split(line))
        assert done.code == (exit_code(error("")) if error else 0), done
        return done

    yield run
    set_way(network, "honest", *range(1, 7))
    for batch in list_batches():
        cli("cancel", batch.id)


def set_way(network, way: str, *numbers: int) -> None:
    for number in numbers:
        (network.home / f"provider-{number}" / rogue_provider.WAY).write_text(way)


def favour(monkeypatch, *numbers: int) -> None:
    """Let the draws of the next batch pick these operators whenever they can."""
    build_pool = starting.build_pool

    def build_weighted(*arguments):
        pool = build_pool(*arguments)
        for name in (f"operator-{number}" for number in numbers):
            pool.operators[name] = msgspec.structs.replace(pool.operators[name], weight=10**18)
        return pool

    monkeypatch.setattr(starting, "build_pool", build_weighted)


def read_printed() -> dict[str, str]:
    return {path.parent.name: path.read_text() for path in Path("elements").glob("*/printed-output.txt")}


def flat(text: str) -> str:
    return " ".join(text.split())


def test_a_batch_pays_two_copies_that_see_one_clock_and_more_seeds_repeat_none(typed, client, monkeypatch):
    favour(monkeypatch, *range(1, 7))  # the bound depends on the weights, and those on speeds that load distorts
    write({"square.py": SQUARE})
    line = "--proof confirm square.py {}"
    started = typed(f"submit --seeds 1-3 {line}")
    assert "at least 4 of all 6 run it, and can read its input" in flat(started.err)
    assert "if 2 of the 6 operators collude, at most 2 of all 3 results are wrong" in flat(started.err)
    assert typed("status --watch").out.endswith("3 confirmed\n")
    assert read_printed() == {"1": "1\n", "2": "4\n", "3": "9\n"}
    result = json.loads(typed("result --json").out)
    copies = [copy for run in result["elements"] for copy in run["copies"]]
    assert [copy["agrees"] for copy in copies] == [True] * 6
    assert result["paid_micro"] == sum(client.status(copy["job"]).paid_micro for copy in copies)
    assert round(10**6 * sum(float(row["credits"]) for row in read_index())) == result["paid_micro"]
    assert "none shows a vote" in flat(typed("receipt").err)
    receipts = list(Path("receipts").iterdir())
    assert len(receipts) == 6
    assert "nobody checked it" in flat(typed(f"verify {receipts[0]}").out)
    assert "1 run of 4" in typed(f"submit --seeds 1-4 {line}").err
    typed("status --watch")
    again = json.loads(typed("result --json").out)["elements"]
    assert again[:3] == result["elements"]
    assert len(again[3]["copies"]) == 2


def test_copies_of_a_module_and_of_a_container_are_the_same_run(typed):
    write_image()
    write({"clock.wat": CLOCK, "in/a.txt": "a"})
    typed("run --each 'in/*.txt' --proof confirm --out module clock.wat")
    assert Path("module/elements/a/printed-output.txt").stat().st_size == 8
    command = "sh -c 'cat in/a.txt > same.txt; cat /proc/uptime /proc/sys/kernel/random/uuid > other.txt; true'"
    done = typed(f"run --proof confirm --vote-on same.txt --file in/a.txt --container tool.tar -- {command}")
    assert flat(done.err).count("operator-") == 3
    assert Path("same.txt").read_text() == "a"
    assert not Path("other.txt").exists()


def test_a_lucky_lie_is_provisional_and_is_corrected_and_named_when_a_liar_is_exposed(typed, network, monkeypatch):
    write({"square.py": SQUARE})
    set_way(network, "job_colluder", 1, 2)
    favour(monkeypatch, 1, 2)
    line = "--seeds 1-8 --proof confirm square.py {}"
    set_way(network, "holding", *range(3, 7))
    batch = typed(f"submit {line}").out.strip()
    until(lambda: LIE in read_printed().values(), 120, 0.2)
    until(lambda: find_batch(batch).read_progress().done, 20)
    assert " provisional" in typed("status").out
    assert json.loads(typed("status --json").out)["confirmation"]["provisional"]
    assert "provisional results are already in" in flat(typed("result", errors.NotFinished).err)
    with dashboard(network.home) as pages:
        assert "provisional" in pages.read(f"/batches/{batch}")
    typed(f"cancel {batch}")
    wrong = {f"seed {seed}" for seed, printed in read_printed().items() if printed == LIE}
    typed("result", errors.JobCancelled)
    assert {row["state"] for row in read_index()} <= {"provisional", "not done"}
    assert "running" not in typed(f"list {batch}").out
    assert "provisional" in typed(f"list {batch} --state provisional").out

    set_way(network, "honest", *range(3, 7))
    assert finish(typed, "--seeds 1-14 --proof confirm square.py {}") == batch
    assert read_printed() == {str(seed): f"{seed**2}\n" for seed in range(1, 15)}
    status = typed("status").out
    assert "14 confirmed; " in status
    assert "operator-1 gave" in status
    assert "a wrong result was replaced for seed" in status
    result = json.loads(typed("result --json").out)
    assert wrong <= {run["file"] for run in result["elements"] if run["corrected"]}
    assert {one["operator"] for one in result["confirmation"]["outvoted"]} == {"operator-1", "operator-2"}
    assert {row["state"] for row in read_index()} == {"done"}
    assert any(COUNTED.encode() in content for content in network.contents_but_of_client())
    lie = next(copy["job"] for run in result["elements"] for copy in run["copies"] if not copy["agrees"])
    assert "a copy that was outvoted, so do not use it" in flat(typed(f"result {lie} --out lie").err)
    assert "square.py seed 14 (copy)" in typed("list --limit 100").out


def test_another_batch_does_not_take_a_provisional_result_for_a_final_one(typed, network, monkeypatch):
    write({"show.wat": SHOW, **{f"in/{number}.txt": "text" for number in range(8)}})
    set_way(network, "job_colluder", 1, 2)
    set_way(network, "holding", *range(3, 7))
    with monkeypatch.context() as patches:
        favour(patches, 1, 2)
        batch = typed("submit --each 'in/*.txt' --proof confirm show.wat").out.strip()
    until(lambda: find_batch(batch).read_progress().done, 120, 0.2)
    typed(f"cancel {batch}")
    set_way(network, "honest", *range(1, 7))
    typed("run --each 'in/?.txt' --proof confirm show.wat")
    assert len(list(Path("elements").glob("*/*"))) == 8
    assert all(b"text" in path.read_bytes() for path in Path("elements").glob("*/*"))
    assert "0 runs of 8" in typed("submit --each 'in/?.*' --proof confirm show.wat").err


@pytest.mark.parametrize("pattern", ["in/*.txt", "in/?.txt"])
def test_a_lie_does_not_become_final_while_its_input_is_away(typed, network, monkeypatch, pattern):
    write({"show.wat": SHOW, **{f"in/{number}.txt": f"text {number}" for number in range(8)}})
    set_way(network, "job_colluder", 1, 2)
    set_way(network, "holding", *range(3, 7))
    favour(monkeypatch, 1, 2)
    line = "--each 'in/*.txt' --proof confirm show.wat"
    batch = find_batch(typed(f"submit {line}").out.strip())
    until(lambda: batch.read_progress().done, 120, 0.2)
    typed(f"cancel {batch.id}")
    away = Path(next(run.file for run in batch.list_runs() if run.state == "done"))
    store = CopyStore(batch)
    state = store.load()
    assert state.ask_one_more(next(run.digest for run in batch.list_runs() if run.file == str(away)))
    store.save(state)
    away.rename("away")
    set_way(network, "honest", *range(3, 7))
    finish(typed, line)
    (outdated,) = Path(".outdated-elements").glob(f"*/{away.stem}")
    assert (outdated.rename(Path("elements") / away.stem) / "printed-output.txt").read_text() == LIE
    Path("away").rename(away)
    set_way(network, "honest", 1, 2)
    typed(f"run --each '{pattern}' --proof confirm show.wat")
    assert all(b"text" in path.read_bytes() for path in Path("elements").glob("*/*"))


def test_a_copy_that_fails_while_its_feeder_is_dead_keeps_its_claim_and_its_price(typed, network, client):
    write({"square.py": SQUARE})
    set_way(network, "holding", *range(1, 7))
    batch = find_batch(typed("submit --seeds 1 --proof confirm square.py {}").out.strip())
    store = CopyStore(batch)
    until(store.list_open_copies, 60, 0.1)
    typed(f"cancel {batch.id}")
    set_way(network, "false_failure", *range(1, 7))
    killed = Confirmer(client, store, None)
    until(lambda: killed._start_copies(lambda: True) or killed.open, 60, 0.1)
    (copy,) = killed.open.values()
    store.save(killed.state, [copy._replace(job="")])  # the kill came before the job's id was stored
    until(lambda: client.status(copy.job).settled, 60, 0.1)
    confirmer = Confirmer(client, store, None)
    assert list(confirmer.open.values()) == [copy]
    confirmer.advance(lambda: False)
    assert batch.read_payments()[copy.job] == client.status(copy.job).paid_micro
    assert copy.operator in confirmer.state.runs[copy.name].retried


def test_a_program_that_is_not_repeatable_stops_the_batch_and_the_vote_is_offered(typed, network):
    write({"square.py": SQUARE})
    set_way(network, "own_output", *range(1, 7))
    line = "--seeds 1-2 --proof confirm square.py {}"
    batch = finish(typed, line, errors.JobRejected)
    error = flat(typed("result", errors.JobRejected).err)
    assert "has a majority of 4 of the 6 operators" in error
    assert "--proof quorum" in error
    assert "from byte" in error
    assert read_printed() == {}
    set_way(network, "honest", *range(1, 7))
    paid_micro = find_batch(batch).read_progress().paid_micro
    typed(f"submit {line}", errors.JobRejected)
    assert find_batch(batch).read_progress().paid_micro == paid_micro
    finish(typed, f"--force {line}")
    assert read_printed() == {"1": "1\n", "2": "4\n"}


def test_a_false_failure_is_outvoted_and_a_true_one_is_confirmed(typed, network, monkeypatch):
    write({"square.py": SQUARE, "fail.py": "import sys\nsys.exit(3)\n", "slow.py": "while True:\n    pass\n"})
    set_way(network, "false_failure", 1)
    favour(monkeypatch, 1)
    done = typed("run --proof confirm square.py 7")
    assert done.out == "49\n"
    assert "operator-1 gave 1 wrong result and was left out" in flat(done.err)
    set_way(network, "honest", 1)
    failed = json.loads(typed("run --json --proof confirm fail.py", errors.JobFailed).out)
    assert failed["paid_micro"] == find_batch(failed["batch"]).read_progress().paid_micro
    assert (failed["exit_code"], [copy["agrees"] for copy in failed["copies"]]) == (3, [True] * 3)
    late = typed("run --json --proof confirm --replication 2 --run-seconds 1 slow.py", errors.RunTimeout)
    assert [copy["agrees"] for copy in json.loads(late.out)["copies"]] == [True] * 2


def test_a_false_log_is_outvoted(typed, network, monkeypatch):
    write({"warn.py": "import sys\nprint('did not converge', file=sys.stderr)\n"})
    set_way(network, "false_log", 1)
    favour(monkeypatch, 1)
    done = typed("run --proof confirm warn.py")
    assert "operator-1 gave 1 wrong result" in flat(done.err)
    assert "did not converge" in typed(f"logs {list_batches()[0].id}").out


def test_a_submitted_job_has_no_result_until_it_is_confirmed(typed, network):
    write({"square.py": SQUARE})
    set_way(network, "holding", 1)
    batch = typed("submit --proof confirm --operators operator-1,operator-2,operator-3 square.py 5").out.strip()
    assert "not confirmed yet" in typed("result", errors.NotFinished).err
    typed(f"cancel {batch}")
    assert typed("result", errors.JobCancelled).out == ""
    set_way(network, "honest", 1)
    finish(typed, "--proof confirm square.py 5")
    assert typed("result --out saved").out == "25\n"
    assert Path("saved/time.txt").exists()


def test_a_chain_goes_on_only_from_confirmed_files(typed, network, monkeypatch):
    write({"count.py": COUNT})
    set_way(network, "job_colluder", 1, 2)
    favour(monkeypatch, 1, 2)
    done = typed("run --checkpoint-exit-code 85 --proof confirm count.py")
    assert done.out == "segment 1\nsegment 2\nsegment 3\n"
    assert "segment 3; 3 confirmed" in flat(done.err)
    assert "operator-2 gave 1 wrong result" in flat(done.err)
    assert [
        segment["state"] for segment in json.loads(typed(f"list {list_batches()[0].id} --json").out)["segments"]
    ] == ["confirmed"] * 3


def test_a_segment_is_final_before_the_next_one_begins(typed):
    write({"count.py": COUNT.replace("< 3", "< 1000")})
    store = CopyStore(find_batch(typed("submit --checkpoint-exit-code 85 --proof confirm count.py").out.strip()))
    first, *_ = until(lambda: len(runs := store.read_runs()) > 1 and runs.values(), 60, 0.1)
    assert first.final_outcome is not None


def test_a_map_holds_back_its_provisional_values(typed, network, monkeypatch):
    decorator = "@quorate.job(proof='confirm', runtime='python-small')"
    write({"held.py": f"import quorate\n{decorator}\ndef cube(number):\n    return number**3\n"})
    monkeypatch.setenv("QUORATE_HOME", str(network.home))
    set_way(network, "holding", *range(3, 7))
    favour(monkeypatch, 1, 2)
    handle = runpy.run_path("held.py")["cube"].spawn_map(range(8))
    until(lambda: find_batch(handle.id).read_progress().done, 60, 0.1)
    with pytest.raises(errors.WorldError, match="only 0 of 8 calls"):
        handle.results(0.5)
    set_way(network, "honest", *range(3, 7))
    assert handle.results() == [number**3 for number in range(8)]


def test_each_seed_may_be_a_chain(typed):
    write({"count.py": COUNT})
    finish(typed, "--seeds 1-2 --checkpoint-exit-code 85 --proof confirm count.py")
    assert read_printed() == dict.fromkeys("12", "segment 1\nsegment 2\nsegment 3\n")


def test_a_map_and_a_call_return_only_final_values(typed, network, monkeypatch):
    monkeypatch.setenv("QUORATE_HOME", str(network.home))
    source = """import quorate
@quorate.job(proof="confirm", receipts="receipts", runtime="python-small")
def square(number):
    return number**2
print(square(9), square.map(range(4)))
"""
    write({"mapped.py": source})
    set_way(network, "false_failure", 1)
    done = subprocess.run([sys.executable, "mapped.py"], capture_output=True, text=True, stdin=subprocess.DEVNULL)
    assert done.stdout == "81 [0, 1, 4, 9]\n", done.stderr
    assert "3 operators run each job" in done.stderr
    assert "2 operators run each job" in done.stderr
    assert len(list(Path("receipts").iterdir())) >= 3 + 2 * 4


def test_a_budget_stops_the_batch_and_a_higher_one_continues_it(typed):
    write({"show.wat": SHOW, **{f"in/{number}.txt": "text" for number in range(6)}})
    line = "--each 'in/*.txt' --proof confirm --fuel 1e6 show.wat"
    most_micro = json.loads(typed(f"quote --json {line}").out)["escrow_micro"]
    batch = finish(typed, f"--budget {most_micro} {line}", errors.UnaffordableJob)
    assert 0 < find_batch(batch).read_progress().paid_micro <= most_micro
    finish(typed, f"--budget 10000000 {line}")
    assert len(find_batch(batch).read_payments()) == 12


def test_a_quote_gives_the_bound_and_that_of_a_vote_names_this_option(typed):
    write({"square.py": SQUARE})
    assert "--proof confirm pays for about 2 runs" in flat(typed("quote --seeds 1-2000 square.py {}").out)
    assert "--proof confirm pays for about 3 runs" in flat(typed("quote --checkpoint-exit-code 85 square.py").out)
    quote = json.loads(typed("quote --json --colluders 50% --seeds 1-2000 --proof confirm square.py {}").out)
    assert (quote["risk"], quote["batch"]["confirm"]["wrong_runs_max"]) == (None, 2000)


@pytest.mark.parametrize(
    ("options", "error", "words"),
    [
        ("--replication 1", errors.InvalidField, "2 to 9"),
        ("--replication 7", errors.CohortTooLarge, "only 6 of the 7 operators"),
        ("--operators operator-1,operator-2 --replication 2", errors.CohortTooLarge, "only 2 of the 3 operators"),
        ("--threshold 2", errors.ContradictoryOptions, "threshold"),
        ("--one-in 2", errors.ContradictoryOptions, "one_in"),
        ("--key mine", errors.ContradictoryOptions, "--key"),
        ("--metadata padded", errors.ContradictoryOptions, "padded"),
        ("--buy auction", errors.ContradictoryOptions, "listed prices"),
        ("--here", errors.ContradictoryOptions, "--proof"),
    ],
)
def test_what_confirmation_cannot_honour_is_refused_before_any_job(typed, client, options, error, words):
    write({"square.py": SQUARE})
    before = [view.job for view in client.list(1)]
    assert words in flat(typed(f"run --proof confirm {options} square.py 2", error).err)
    assert [view.job for view in client.list(1)] == before


def test_a_client_never_submits_a_confirmed_draft_as_one_unchecked_job(client):
    draft = Job.builder().wasm(bytes(wasmtime.wat2wasm(CLOCK))).public_input(b"").proof("confirm").build()
    with pytest.raises(errors.ContradictoryOptions, match="not a single job"):
        client.submit(draft)


def test_the_node_downloads_the_large_files_of_only_one_copy(typed, network):
    write({"large.py": "open('large.bin', 'wb').write(b'x' * 65 * 2**20)\n"})

    def measure_node() -> int:
        return sum(path.stat().st_size for path in (network.home / "node").rglob("*") if path.is_file())

    before = measure_node()
    set_way(network, "holding", 3)
    line = "--seeds 1 --proof confirm --replication 3 --operators operator-1,operator-2,operator-3"
    while True:  # the operator that holds its job may have got the first copy
        batch = find_batch(typed(f"submit --force {line} large.py").out.strip())
        first = until(CopyStore(batch).list_open_copies, 60)[0]
        if first.operator != "operator-3":
            break
        typed(f"cancel {batch.id}")
    until(lambda: any(len(run.claims) == 2 for run in CopyStore(batch).read_runs().values()), 120, 0.2)
    time.sleep(2)
    assert measure_node() - before < 32 * MIB
    set_way(network, "honest", 3)
    typed("status --watch")
    assert Path("elements/1/large.bin").read_bytes() == b"x" * 65 * MIB
    assert 65 * MIB < measure_node() - before < 100 * MIB


def test_a_chain_passes_on_a_large_state_and_a_single_job_returns_a_large_file(typed):
    source = """import os, sys
is_first = not os.path.exists("large.bin")
open("large.bin", "ab").write(b"x" * 65 * 2**20 if is_first else b"end")
sys.exit(int(sys.argv[1]) * is_first)
"""
    write({"grow.py": source})
    line = "--runtime native --proof confirm --replication 2"
    typed(f"run {line} --checkpoint-exit-code 85 --out chain grow.py 85")
    assert Path("chain/large.bin").read_bytes() == b"x" * 65 * MIB + b"end"
    typed(f"run {line} --out single grow.py 0")
    assert Path("single/large.bin").stat().st_size == 65 * MIB
