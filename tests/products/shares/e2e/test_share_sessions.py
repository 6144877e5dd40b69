"""Sessions between real providers: what crosses the wire, what a provider holds, and a rogue that lies or dies."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

pytest.importorskip("numpy", reason="shares need the extra [shares]")

import numpy as np
from msgspec.structs import replace
from tests.support.long_mode import LONG
from tests.support.networks import rogue_party, snapshot_provider
from tests.support.networks.network import QUICK_REFUNDS, Network, is_gone, until
from tests.support.shares.sessions import (
    AFTER_THE_WORK,
    ANSWER,
    ATTEMPTS,
    FRAME_FAULTS,
    MOMENTS,
    PRODUCT,
    answer_of,
    number_of,
    plan_of,
    small_job,
)
from tests.support.transport.capture import read_wire_log

from quorate import Quorate
from quorate.errors import CohortTooLarge, SessionFailed, WorldError
from quorate.execute import worker_jail
from quorate.execute.parties import workers
from quorate.execute.pool.placement import PoolSettings
from quorate.model.job_parts.mpc_plan import PlanStep
from quorate.mpc.frames import OVERHEAD_BYTES
from quorate.products.shares.client.drafts import draft_of

pytestmark = pytest.mark.slow

NODES = 3
WIRE_LOG = True
WINDOWS = QUICK_REFUNDS
PROVIDER_ENTRY = snapshot_provider.ENTRY
ROGUE, ITS_OPERATOR = "provider-3", "operator-3"
OPERATORS = ("operator-1", "operator-2", ITS_OPERATOR)


def parties_of(network: Network, name: str) -> list[int]:
    found = []
    for pid in network.workers(name):
        with contextlib.suppress(OSError):
            found += [pid] * (b"parties" in Path(f"/proc/{pid}/cmdline").read_bytes())
    return found


def pieces_of(network: Network, name: str, agreement: bytes) -> list[bytes]:
    sent = read_wire_log(network.home / name / "wire.log")
    return [frame for frame in sent if frame.startswith(agreement) and number_of(frame) is not None]


def memory_of(pid: int) -> Iterator[bytes]:
    with open(f"/proc/{pid}/mem", "rb", buffering=0) as memory:
        for line in Path(f"/proc/{pid}/maps").read_text().splitlines():
            span, rights = line.split()[:2]
            start, end = (int(address, 16) for address in span.split("-"))
            if rights.startswith("rw"):
                with contextlib.suppress(OSError):
                    yield os.pread(memory.fileno(), end - start, start)


@pytest.mark.fresh
def test_a_party_is_started_by_the_first_job_in_the_jail_and_stays(network: Network, client: Quorate) -> None:
    assert parties_of(network, "provider-1") == []
    assert answer_of(client.run(small_job())) == ANSWER
    (first,) = parties_of(network, "provider-1")
    assert ("Seccomp:\t2" in Path(f"/proc/{first}/status").read_text()) or "seccomp" not in worker_jail.layers()
    assert "numpy" not in Path(f"/proc/{network.process('provider-1').pid}/maps").read_text()
    assert answer_of(client.run(small_job())) == ANSWER
    assert parties_of(network, "provider-1") == [first]
    os.kill(first, 9)
    until(lambda: is_gone(first), 60)
    assert answer_of(client.run(small_job())) == ANSWER


async def test_a_worker_that_cannot_load_numpy_says_so(monkeypatch: pytest.MonkeyPatch) -> None:
    code = "import sys; sys.modules['numpy'] = None; from quorate.execute.parties.process import main; main()"
    monkeypatch.setattr(workers, "COMMAND", (workers.COMMAND[0], "-c", code))
    parties = workers.JailedParties(PoolSettings())
    with pytest.raises(WorldError, match="numpy"):
        await parties.worker(SimpleNamespace(is_heavy=False, requester=b"ann")).__aenter__()
    assert "numpy" in parties.lack


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can read the memory of a jailed process")
def test_memory_traffic_and_files_of_a_provider_hold_none_of_the_data(network: Network, client: Quorate) -> None:
    x, y = np.random.default_rng(12).integers(1 << 55, 1 << 56, (2, 2)).repeat(500, axis=1)
    with snapshot_provider.taking_snapshots(network.home) as folder:
        result = client.run(draft_of(plan_of(PRODUCT, size=1000, high=1 << 56), [x, y], operators=OPERATORS))
        name = result.operators[1].replace("operator", "provider")
        (snapshot,) = set(snapshot_provider.snapshots_in(folder)) & set(network.workers(name))
        during_the_run = [area.strip(b"\0") for area in memory_of(snapshot)]
    pids = (network.process(name).pid, *parties_of(network, name))
    held = [*during_the_run, *(area.strip(b"\0") for pid in pids for area in memory_of(pid))]
    assert answer_of(result) == [(x.astype(object) * y).tolist()]
    numbers = [int(x[0]), int(y[-1]), int(x[0]) * int(y[0]) % (2**61 - 1)]
    forms = [form for one in numbers for form in (one.to_bytes(8, "little"), one.to_bytes(8), b"%d" % one)]
    part = client._run(client._client.shares.evidence(result.outcome.job.hex())).parts[1]
    assert any(part[at : at + 8] in area for at in range(4000, 16_000, 2000) for area in during_the_run), (
        "the search finds the share"
    )
    for path in [*network.home.glob("*/wire.log"), *(network.home / name).rglob("*")]:
        with contextlib.suppress(OSError):
            held.append(path.read_bytes())
    assert [form for form in forms if any(form in area for area in held)] == []


def test_the_transport_carries_the_bytes_and_rounds_of_the_quote(network: Network, client: Quorate) -> None:
    def counted(size: int, *steps: PlanStep) -> tuple[int, int, int]:
        x, plan = np.arange(size) % 7, plan_of(*steps, PlanStep("sum", (1 + len(steps),), (0,)), size=size)
        draft = draft_of(replace(plan, outputs=plan.outputs[-1:]), [x, x], operators=OPERATORS)
        quoted, agreement = client.quote(draft).session, client.run(draft).outcome.agreement
        for name in network.providers:
            pieces = pieces_of(network, name, agreement)
            assert sum(len(piece) - OVERHEAD_BYTES for piece in pieces) == quoted.sent_bytes
        return len(pieces) // 2, quoted.rounds, sum(map(len, pieces))

    assert counted(1000, PlanStep("add", (0, 1), ())) == (0, 0, 0)
    flat, deep = (counted(4, PRODUCT, PlanStep("multiply", (first, 1), ())) for first in (0, 2))
    assert deep[0] == deep[1] == flat[0] + 1 == flat[1] + 1
    assert 8 * 200_000 < counted(200_000, PRODUCT)[2] < 1.1 * 8 * 200_000


async def test_a_program_runs_with_asyncio_and_inside_a_running_loop(network: Network, capsys) -> None:
    """A notebook calls `run` while its own loop runs."""
    import quorate.shares as qs

    spread = qs.program(lambda x, unit: {unit: x.std()}, home=network.home, operators=OPERATORS)
    x = np.array([1.5, 7.5])
    assert await spread.arun(x, "kg") == spread.run(x, unit="kg") == spread.preview(x, "kg") == {"kg": 3}
    assert capsys.readouterr().err.count("Any two of them together could read your data.") >= 2
    assert (await spread.aquote(x, "kg")).session.sent_bytes == spread.quote(x, "kg").session.sent_bytes > 0


def misbehave(network: Network, way: str | int) -> None:
    path = network.home / ROGUE / rogue_party.WAY
    if not path.exists():
        network.kill(ROGUE)
    path.with_suffix(".new").write_text(str(way))
    path.with_suffix(".new").replace(path)
    if not network.alive(ROGUE):
        network.respawn(ROGUE, (rogue_party.ENTRY,))


def back_at_work(network: Network, client: Quorate) -> None:
    def answered() -> bool:
        with contextlib.suppress(CohortTooLarge, SessionFailed):
            return answer_of(client.run(small_job(operators=OPERATORS))) == ANSWER
        return False

    misbehave(network, "honest")
    until(answered, 60, 0.5)


def paid(network: Network, job: str, reason: str) -> int:
    until(lambda: network.book().settlements_of(job), 120, 0.5)
    return len(network.book().paid(job, reason))


def test_a_rogue_gets_no_wrong_answer_accepted_and_no_other_blamed(network: Network, client: Quorate) -> None:
    back_at_work(network, client)
    failed = []
    for way in (*ATTEMPTS, *FRAME_FAULTS):
        misbehave(network, way)
        job = client.submit(small_job(operators=OPERATORS))
        if way == "wrong_result":
            assert answer_of(client.wait(job, 120)) == ANSWER
            assert client.blame(job).operators == (ITS_OPERATOR,)
        else:
            with pytest.raises(SessionFailed):
                client.wait(job, 120, final=False)
            failed.append(job)
    for job in failed:
        assert not paid(network, job, "price")
        found = client.blame(job)
        assert ITS_OPERATOR in found.operators, found
        assert found.finding in ("liar", "pair", "accused"), found
    assert network.book().slashes() == []
    assert all(map(network.alive, network.providers))
    misbehave(network, "honest")


@pytest.mark.parametrize("moment", MOMENTS if LONG > 1 else (MOMENTS[6], "delivery"))
@pytest.mark.spoils
def test_a_provider_is_killed(moment: str | int, network: Network, client: Quorate) -> None:
    back_at_work(network, client)
    misbehave(network, moment)
    job = client.submit(small_job(operators=OPERATORS))
    if moment in AFTER_THE_WORK:
        assert answer_of(client.wait(job, 180)) == ANSWER
    else:
        with pytest.raises(SessionFailed):
            client.wait(job, 180)
        assert not paid(network, job, "price")
    until(lambda: not network.alive(ROGUE), 60)
