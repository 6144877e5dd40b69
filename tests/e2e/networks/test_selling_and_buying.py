"""One machine joins with `--role both`. It runs its owner's jobs, buys, and sells a function that hostile calls
cannot use against it."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.commands import quorate
from tests.support.networks.network import until
from tests.support.networks.sites import COMMAND_S, answer, homes, invitation, unused_address
from tests.support.repository import ROOT

from quorate import Job, connect
from quorate.client.drafting.defaults import AskedLimits
from quorate.model.units import MIB

pytestmark = pytest.mark.slow

GULLIBLE = """
import json, socket

class Gullible:
    exact = True
    def load(self):
        pass
    def call(self, data, arguments, files):
        return eval(data)
"""
DEEDS = {
    "json.loads('[' * 10**6)": "native_stack_overflow",
    "bytearray(1 << 30)": "memory_limit",
    "all(iter(lambda: 1, 0))": "out_of_fuel",
    "open('/etc/passwd').read()": "not_given",
    "socket.socket()": "not_given",
}
RUN = ("run", str(ROOT / "examples" / "guests" / "reverse.wasm"), "--fuel", "1e8")


@pytest.fixture(scope="module")
def sites() -> Iterator[Path]:
    with homes() as folder, pytest.MonkeyPatch.context() as patch:
        about = folder / "site" / "gullible-1.0.dist-info"
        about.mkdir(parents=True)
        (about / "METADATA").write_text("Metadata-Version: 2.1\nName: gullible\nVersion: 1.0\n")
        (about / "entry_points.txt").write_text("[quorate.functions]\ngullible = gullible:Gullible\n")
        (about.parent / "gullible.py").write_text(GULLIBLE)
        patch.setenv("PYTHONPATH", str(about.parent), prepend=":")
        answer(folder / "a", "network", "create", "--listen", unused_address())
        answer(folder / "b", "node", "join", invitation(folder / "a"), "--role", "both", "--name", "b")
        yield folder


def said(home: Path, *arguments: str) -> str:
    done = quorate(home, *arguments, timeout_s=COMMAND_S)
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


@pytest.mark.fresh
def test_its_owner_runs_jobs_there_for_nothing(sites: Path) -> None:
    assert "here, free" in said(sites / "b", *RUN)
    with connect(sites / "b") as owner:
        assert [(job.proof, job.paid_micro) for job in owner.list(5)] == [("own", 0)]


@pytest.mark.alone
def test_the_node_answers_within_a_second_while_hostile_calls_run(sites: Path) -> None:
    answer(sites / "b", "function", "add", "gullible")
    limits = AskedLimits(memory_bytes=256 * MIB, fuel=5 * 10**9, run_ms=60_000)
    calls = [Job.builder().function("gullible", data=deed.encode()).everyday(limits).proof("trust") for deed in DEEDS]
    with connect(sites / "a") as buyer, connect(sites / "b") as owner:
        until(lambda: not buyer.quote(calls[0].build()).error, COMMAND_S, 0.2)
        jobs, waits_s = [buyer.submit(buyer.fit(call.build()).draft) for call in calls], list[float]()

        def are_over() -> bool:
            began = time.monotonic()
            owner.node_state()
            waits_s.append(time.monotonic() - began)
            return all(buyer.status(job).settled for job in jobs)

        until(are_over, COMMAND_S, 0.05)
        for view, trap in zip(map(buyer.status, jobs), DEEDS.values(), strict=True):
            assert (view.outcome or view.detail).endswith(trap)  # an overflow is no vote, so its job fails
        assert max(waits_s) < 1
        assert len(waits_s) > 5, "the endless loop alone takes a second"
    shown = said(sites / "b", "account")
    assert shown.index("paid by") < shown.index("your jobs are paid from this account")


@pytest.mark.spoils
def test_it_buys_from_another_provider_and_stakes_for_its_node(sites: Path) -> None:
    answer(sites / "p", "node", "join", invitation(sites / "a"), "--name", "p")
    until(lambda: len(answer(sites / "b", "market")["offers"]) == 2, COMMAND_S, 0.5)
    assert answer(sites / "b", *RUN, "--proof", "trust")["paid_micro"]
    assert answer(sites / "p", "account")["earned_micro"]
    node = answer(sites / "b", "account", "--of", "node")
    answer(sites / "b", "account", "send", "5000", "--to", node["account"])
    assert answer(sites / "b", "stake", "add", "5000")["stake_micro"] == node["stake_micro"] + 5_000
