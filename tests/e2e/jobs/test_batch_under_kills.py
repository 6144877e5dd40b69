"""On twelve providers, a batch equals a plain loop and pays for each run once, whatever is closed or killed."""

from __future__ import annotations

import os
import pty
import shlex
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
import wasmtime
from tests.e2e.jobs.test_batches import kill_feeder, list_feeders
from tests.e2e.jobs.test_each import SHOW
from tests.support.commands import quorate
from tests.support.long_mode import LARGE
from tests.support.networks.dashboards import dashboard
from tests.support.networks.network import Network, until
from tests.support.programs.scripts import write

from quorate import Quorate
from quorate.client.batches.records import Batch, list_batches

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

NODES = 12
RUNS = 500 if LARGE else 160
PATIENCE_S = 600
PROGRAM = SHOW.replace("(call $print (i32.const 40) (i32.const 8))", "")
"""Prints the name and the content of its file, without the random bytes, which a plain loop could not repeat."""
SUBMIT = "submit --each 'in/*.txt' --output-kib 32768 show.wat"
"""The runs of a job share 64 MiB of output, so this limit puts at most two into one job."""


def run_plain_loop(names: list[str]) -> dict[str, bytes]:
    engine = wasmtime.Engine()
    module = wasmtime.Module(engine, PROGRAM)
    linker = wasmtime.Linker(engine)
    linker.define_wasi()
    printed = {}
    for name in names:
        config = wasmtime.WasiConfig()
        config.argv = ("show.wat", name)
        config.stdout_file = "printed"
        config.preopen_dir(".", ".")
        store = wasmtime.Store(engine)
        store.set_wasi(config)
        linker.instantiate(store, module).exports(store)["_start"](store)
        printed[Path(name).stem] = Path("printed").read_bytes()
    return printed


def submit_and_close_terminal(home: Path) -> Batch:
    """Submit and watch the batch in a terminal, and close that while `status --watch` is printing."""
    window, terminal = pty.openpty()
    command = shlex.join([sys.executable, "-m", "quorate", "--home", str(home)])
    shell = ("setsid", "--ctty", "sh", "-c", f"{command} status $({command} {SUBMIT}) --watch; sleep {PATIENCE_S}")
    with subprocess.Popen(shell, stdin=terminal, stdout=terminal, stderr=terminal) as process:
        os.close(terminal)
        shown = b""
        with open(window, "rb", buffering=0) as screen:
            while b" done, " not in shown:
                shown += screen.read(4096)
                assert b"error" not in shown, shown
        assert process.wait(60) == -signal.SIGHUP
    assert b"you can close this terminal" in b" ".join(shown.split())
    (batch,) = list_batches(home)
    return batch


def await_more_results(batch: Batch) -> None:
    wanted = batch.read_progress().done + RUNS // 16
    until(lambda: batch.read_progress().done >= wanted, PATIENCE_S, 0.1)


def kill_at_work(network: Network, name: str, is_at_work: Callable[[], bool]) -> None:
    """Kill a process at a moment when it has work. It is paused during the check, so that it cannot finish that."""

    def catch() -> bool:
        network.hold(name)
        if is_at_work():
            return True
        network.release(name)
        return False

    until(catch, PATIENCE_S, 0.2)
    network.kill(name)


def kill_feeder_at_work(batch: Batch) -> None:
    """Kill the feeder while it has jobs in flight. On a slow machine, all of its jobs may have just ended together."""

    def has_jobs() -> bool:
        return any(run.key for run in batch.list_runs(("waiting", "running")))

    for _ in range(5):
        until(has_jobs, PATIENCE_S, 0.1)
        kill_feeder(batch)
        if has_jobs():
            return
        quorate(batch.home, "status", batch.id)
    pytest.fail("no kill has hit jobs in flight")


def has_open_escrow(network: Network) -> bool:
    book = network.book()
    return len(book.opened) > len(book.settlements)


def list_providers_at_work(network: Network, client: Quorate) -> list[str]:
    """Return the providers that an open check has asked last, if none of them has replied."""
    names = set()
    for view in (client.status(listed.job) for listed in client.list(state="open")):
        asked = [note.text.replace(",", "").split()[1:] for note in view.notes if note.text.startswith("asked ")]
        if asked and not view.ended and view.replied <= sum(map(len, asked[:-1])):
            names.update(map(network.name_of, asked[-1]))
    return sorted(names)


def kill_two_providers_at_work(network: Network, client: Quorate, batch: Batch) -> None:
    """Kill two providers that owe a result. All are paused during the check, so that none can reply meanwhile."""

    def catch() -> list[str]:
        assert batch.read_progress().waiting, "the batch has ended before a provider was seen at work"
        for name in network.providers:
            network.hold(name)
        at_work = list_providers_at_work(network, client)
        victims = at_work[:2] if at_work[1:] else []
        for name in network.providers:
            (network.kill if name in victims else network.release)(name)
        return victims

    assert len(until(catch, PATIENCE_S, 0.2)) == 2


def test_a_batch_equals_a_plain_loop_although_its_terminal_feeder_node_and_providers_end(
    network, client, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    files = {f"in/{number}.txt": f"the square is {number**2}" for number in range(RUNS)}
    write(files | {"show.wat": PROGRAM})
    user = client.parties.requester
    before_micro = network.book().balance_micro(user)

    batch = submit_and_close_terminal(network.home)
    try:
        await_more_results(batch)
        assert len(list_feeders(batch)) == 2
        kill_feeder_at_work(batch)
        assert "resumed" in quorate(network.home, "status", batch.id).stderr

        await_more_results(batch)
        kill_at_work(network, "node", lambda: has_open_escrow(network))
        network.respawn("node")

        await_more_results(batch)
        kill_two_providers_at_work(network, client, batch)
        assert batch.read_progress().waiting
        with dashboard(network.home) as pages:
            assert batch.id in pages.read("/jobs")
            assert "in/0.txt" in pages.read(f"/batches/{batch.id}")
        until(lambda: batch.read_progress().is_over, PATIENCE_S, 0.5)
        assert quorate(network.home, "result", batch.id).returncode == 0
    finally:
        quorate(network.home, "cancel", batch.id)

    saved = {path.parent.name: path.read_bytes() for path in Path("elements").glob("*/*")}
    assert saved == run_plain_loop(list(files))
    assert saved["7"] == b"in/7.txt\0the square is 49"

    book = network.book()
    assert len(book.opened) == len(book.settlements) == len({one.job for one in book.settlements})
    priced = [one.job.hex() for one in book.settlements if any(item.reason == "price" for item in one.payments)]
    assert set(priced) == {run.job for run in batch.list_runs()}
    assert sum(view.elements for view in client.wait_all(priced)) == RUNS
    assert len(priced) >= RUNS // 2
    paid_micro = batch.read_progress().paid_micro
    assert paid_micro == before_micro - book.balance_micro(user)
    print(f"{RUNS} runs in {len(priced)} priced jobs of {len(book.opened)} cost {paid_micro} micro-credits")
