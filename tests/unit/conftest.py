"""A boxed network, its door on a real Unix socket, and a client of it; a town with its receipts, and a forge."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from tests.support.desks import ECHO, BoxedDesk, make_box, open_door
from tests.support.job_town import Town
from tests.support.receipt_forge import Forge
from tests.support.values import TRUST, quorum, rerun

from quorate import Job
from quorate.client.client import Client, aconnect
from quorate.client.draft import Draft
from quorate.model.outcome import Receipt


@pytest.fixture
def desk() -> BoxedDesk:
    return BoxedDesk(make_box())


@pytest.fixture
def home(desk: BoxedDesk, tmp_path: Path) -> Path:
    return desk.box.write_home(tmp_path / "home")


@pytest.fixture
async def door(desk: BoxedDesk, home: Path) -> AsyncIterator[Path]:
    async with open_door(desk, home) as path:
        yield path


@pytest.fixture
async def client(door: Path, home: Path) -> AsyncIterator[Client]:
    async with await aconnect(home) as client:
        yield client


@pytest.fixture
def private_draft() -> Draft:
    return Job.builder().wasm(ECHO).private_input(b"private words").with_ownership_proof().replication(3).build()


@pytest.fixture
def public_draft() -> Draft:
    return Job.builder().wasm(ECHO).public_input(b"public words").proof("trust").build()


@pytest.fixture(scope="module")
def town() -> Town:
    return Town()


@pytest.fixture(scope="module")
def forge(town: Town) -> Forge:
    return Forge(town)


@pytest.fixture(scope="module")
def receipts(town: Town) -> dict[str, Receipt]:
    """By what happened."""
    runs = {
        "plain": (town.job(quorum(3)), {}, ""),
        "other": (town.job(quorum(3)), {}, ""),
        "private": (town.job(quorum(3), private=True), {}, ""),
        "liar": (town.job(quorum(5)), {1: "wrong"}, ""),
        "silent": (town.job(quorum(3)), {1: "silent"}, ""),
        "split": (town.job(quorum(3)), {1: "wrong"}, ""),
        "rejected": (town.job(quorum(3)), {1: "wrong", 4: "wrong"}, ""),
        "failed": (town.job(quorum(3)), {0: "fail", 1: "fail", 2: "fail"}, ""),
        "withheld": (town.job(quorum(3)), {0: "withholds", 3: "withholds"}, ""),
        "cancelled": (town.job(quorum(3)), {}, "round"),
        "cancelled late": (town.job(quorum(3)), {}, "opening"),
        "cancelled unwrapped": (town.job(quorum(3), private=True), {}, "wraps"),
        "aborted": (town.job(quorum(3)), dict.fromkeys(range(1, 7), "silent"), ""),
        "trust": (town.job(TRUST), {}, ""),
        "audited": (town.job(rerun(1)), {}, ""),
        "audited split": (town.job(rerun(1)), {0: "wrong"}, ""),
        "unaudited": (town.job(rerun(1_000_000)), {}, ""),
    }
    return {name: town.receipt(town.run(job, votes, cancel)) for name, (job, votes, cancel) in runs.items()}
