"""A boxed network, its API on a real Unix socket, and a client of it; a town with its receipts, and a forge."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from tests.support.fakes.handlers import ECHO, BoxedHandler, make_box, open_api
from tests.support.job_town import Town
from tests.support.verification.receipt_forge import Forge, usual_receipts

from quorate import Job
from quorate.client.client import Client, aconnect
from quorate.client.draft import Draft
from quorate.model.outcome import Receipt


@pytest.fixture
def desk() -> BoxedHandler:
    return BoxedHandler(make_box())


@pytest.fixture
def home(desk: BoxedHandler, tmp_path: Path) -> Path:
    return desk.box.write_home(tmp_path / "home")


@pytest.fixture
async def door(desk: BoxedHandler, home: Path) -> AsyncIterator[Path]:
    async with open_api(desk, home) as path:
        yield path


@pytest.fixture
async def client(door: Path, home: Path) -> AsyncIterator[Client]:
    async with await aconnect(home) as client:
        yield client


@pytest.fixture
def private_draft() -> Draft:
    """A vote, because the fake node of these tests runs no check."""
    builder = Job.builder().wasm(ECHO).private_input(b"private words").with_ownership_proof()
    return builder.replication(3).proof("quorum").build()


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
    return usual_receipts(town)
