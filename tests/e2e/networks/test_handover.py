"""A sequencer's network changes to validators under the real CometBFT, by the commands of a user, while jobs run.

The long scenario in `test_lab_over_ssh.py` continues until four validators have replaced the first server.
"""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.support.commands import is_refused, quorate
from tests.support.ledger.book import read_book
from tests.support.ledger.cometbft import require_engine
from tests.support.networks.job_loop import WAIT_S, buy_jobs, run_job
from tests.support.networks.network import until
from tests.support.networks.sites import COMMAND_S, answer, homes, invitation, unused_address
from tests.support.programs import guests

from quorate import connect
from quorate.home.processes import recorded
from quorate.receipt.verify import to_json

pytestmark = pytest.mark.slow


@contextmanager
def sites() -> Iterator[Path]:
    require_engine()
    with homes() as folder:
        try:
            yield folder
        finally:
            for log in sorted([*folder.glob("*/*/log.txt"), *folder.glob("*/*/cometbft.log")]):
                print(log, *log.read_text().splitlines()[-15:], sep="\n  ")


@contextmanager
def job_loop(home: Path) -> Iterator[list[str]]:
    """Run one job after the other, from before the block until two more have ended after it."""
    jobs: list[str] = []
    over = threading.Event()

    def buy() -> None:
        for job in buy_jobs(home, guests.REVERSE, over.is_set):
            jobs.append(job)

    with ThreadPoolExecutor(1) as pool:
        buying = pool.submit(buy)
        try:
            until(lambda: jobs or buying.done(), WAIT_S, 0.2)
            yield jobs
            done = len(jobs)
            until(lambda: len(jobs) > done + 1 or buying.done(), WAIT_S, 0.2)
        finally:
            over.set()
            buying.result()


def found(folder: Path) -> str:
    """Creates a network with three providers, and returns its address."""
    address = unused_address()
    answer(folder / "a", "network", "create", "--listen", address)
    for name in "pqr":
        answer(folder / name, "node", "join", invitation(folder / "a"))
    return address


def add_validator(folder: Path, name: str) -> None:
    line = answer(folder / "a", "ledger", "invite", "--operator", f"org-{name}")["line"]
    answer(folder / name, "ledger", "join", line, "--name", name, "--listen", unused_address())


def test_a_sequencer_hands_over_and_a_second_validator_joins(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with sites() as folder:
        host, _, port = found(folder).partition(":")
        server = folder / "a"
        with monkeypatch.context() as patched:
            patched.setenv("QUORATE_COMETBFT", str(folder / "nothing"))
            is_refused(quorate(server, "ledger", "hand-over", timeout_s=COMMAND_S), "MissingEngine", "go install")
        with socket.create_server((host, int(port) + 3)):
            is_refused(quorate(server, "ledger", "hand-over", timeout_s=COMMAND_S), "PortTaken", "--listen")
        with connect(server) as client:
            until(lambda: client.node_state().offers == 3, WAIT_S, 0.2)
            assert answer(server, "ledger", "hand-over", "--withdraw")["kind"] == "sequencer"
            with job_loop(server) as jobs:
                assert answer(server, "ledger", "hand-over")["kind"] == "validators"
            assert answer(server, "ledger", "hand-over")["era"] == 1
            assert [process.ends for process in recorded(server)] == [0, 0]
            add_validator(folder, "b")
            jobs.append(run_job(client, guests.REVERSE))
            for job in (jobs[0], jobs[-1]):
                (tmp_path / "receipt.json").write_bytes(to_json(client.receipt(job)))
                verified = answer(server, "verify", str(tmp_path / "receipt.json"))
                assert (verified["outcome"], verified["history"]) == ("valid", "pinned")
            book = read_book(server / "sequencer" / "store.db", client.genesis)
        assert sorted(event.job.hex() for event in book.settlements) == sorted(jobs)
