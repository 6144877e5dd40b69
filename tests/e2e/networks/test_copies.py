"""Copies of blobs in a bucket: outages, restarts, losses, and a job."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import os
import shutil
import sys
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
from tests.support.commands import is_refused, quorate
from tests.support.fakes.buckets import KEY, S3Server, s3_server
from tests.support.fakes.memory_store import MemoryStore
from tests.support.networks.network import until
from tests.support.networks.sites import COMMAND_S, answer, homes, unused_address
from tests.support.programs.guests import REVERSE, private
from tests.support.transport import meshes

from quorate import connect
from quorate.adapters.copies.mirrored_blobs import REMOVAL_KIND, CopiedBlobs
from quorate.client.drafting.defaults import TRUST
from quorate.errors import InvalidField, MissingExtra
from quorate.node.deployment import control
from quorate.node.deployment.external_services import Extras, extras_of

pytestmark = pytest.mark.slow

LARGE = os.urandom(100_000)


@pytest.fixture
def server() -> Iterator[S3Server]:
    with s3_server() as started:
        yield started


@contextlib.asynccontextmanager
async def running(server: S3Server, folder: Path, rows: MemoryStore) -> AsyncIterator[CopiedBlobs]:
    blobs = CopiedBlobs(folder, rows, server.bucket("node"))
    copying = asyncio.create_task(blobs.keep_up())
    try:
        await meshes.until(lambda: server.is_away or not blobs.backlog(), COMMAND_S)
        yield blobs
        await meshes.until(lambda: server.is_away or not blobs.backlog(), COMMAND_S)
    finally:
        copying.cancel()
        await asyncio.wait([copying])
        await blobs.close()


async def test_the_bucket_catches_up_after_an_outage_and_a_restart(server: S3Server, tmp_path: Path) -> None:
    rows = MemoryStore()
    async with running(server, tmp_path, rows) as blobs:
        old, again = await blobs.put_many([b"old", b"again"])
    async with running(server, tmp_path, rows) as blobs:
        server.is_away = True
        await blobs.remove(old, again)
        kept = await blobs.put_many([LARGE, b"small", b"again"])
        assert await blobs.get(kept[0]) == LARGE
    server.is_away = False
    async with running(server, tmp_path, rows) as blobs:
        assert set(await server.bucket("node").sizes()) == set(kept)
        assert not list(rows.scan(REMOVAL_KIND))
        server.is_away = True
        late = await blobs.put(b"late")
        await meshes.until(lambda: "no usable response" in blobs.backlog(), COMMAND_S)
        server.is_away = False
    assert set(await server.bucket("node").sizes()) == {*kept, late}


async def test_a_lost_blob_comes_back_unless_its_copy_is_wrong(server: S3Server, tmp_path: Path) -> None:
    async with running(server, tmp_path / "lost", MemoryStore()) as blobs:
        large, ranged, forged = await blobs.put_many([LARGE, b"a range", b"right"])
    await server.bucket("node").put(forged, b"wrong")
    async with running(server, tmp_path / "empty", MemoryStore()) as blobs:
        server.is_away = True
        assert await blobs.get(large) is None
        server.is_away = False
        assert await blobs.get(large) == LARGE
        assert await blobs.read_range(ranged, 2, 9) == b"range"
        assert await blobs.read_range(forged, 0, 9) is None
        await blobs.put(b"right")
    assert await server.bucket("node").get(forged, 5) == b"right"
    assert await server.bucket("node").get(forged, 4) is None


def test_refusals(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY", raising=False)
    with pytest.raises(InvalidField, match="AWS_SECRET_ACCESS_KEY"):
        extras_of("s3://some")
    with pytest.raises(InvalidField, match="without credentials") as refusal:
        Extras(bucket="https://me:hidden@example.org/some").check("provider")
    assert "hidden" not in str(refusal.value)
    monkeypatch.setitem(sys.modules, "obstore.store", None)
    with pytest.raises(MissingExtra, match=r"quorate\[s3\]"):
        Extras(bucket="s3://some", credentials=b"id\nsecret").check("provider")


def copies_of(server: S3Server, home: Path) -> dict[bytes, bytes]:
    view = until(lambda: (seen := control.node_view(home)) and seen.copies == "up to date" and seen, COMMAND_S, 0.2)
    bucket = server.bucket(view.node)
    return {name: asyncio.run(bucket.get(name, size)) for name, size in asyncio.run(bucket.sizes()).items()}


def test_a_result_comes_from_the_bucket_when_the_disks_have_lost_it(
    server: S3Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("AWS_SESSION_TOKEN", raising=False)
    for name, value in KEY.items():
        monkeypatch.setenv(name, value)
    with homes() as sites:
        a, b = sites / "a", sites / "b"
        line = answer(a, "network", "create", "--listen", unused_address(), "--bucket", server.address)["invitation"]
        wrong = quorate(b, "node", "join", line, "--bucket", server.address + "x", timeout_s=COMMAND_S)
        is_refused(wrong, "WorldError", "NoSuchBucket")
        answer(b, "node", "join", line, "--bucket", server.address)
        until(lambda: (view := control.node_view(a)) and view.offers and view.peers >= 2, COMMAND_S, 0.1)
        server.is_away = True
        with connect(a) as client:
            job = client.submit(dataclasses.replace(private(REVERSE, LARGE), proof=TRUST))
            client.wait_settled(job)
            assert client.result(job).decrypt() == LARGE[::-1]
        server.is_away = False
        for copies in (copies_of(server, a), copies_of(server, b)):
            assert sum(len(data) > len(LARGE) for data in copies.values()) == 2, "its own input and result"
            assert not any(LARGE[:32] in data or LARGE[::-1][:32] in data for data in copies.values())
        control.down(b)
        control.down(a)
        secret = KEY["AWS_SECRET_ACCESS_KEY"].encode()
        holders = {path for path in sites.rglob("*") if path.is_file() and secret in path.read_bytes()}
        assert holders == {a / "node/bucket.key", b / "node/bucket.key"}
        shutil.rmtree(a / "node/blobs")
        answer(a, "node", "start")
        copies_of(server, a)
        with connect(a) as client:
            assert client.result(job).decrypt() == LARGE[::-1]
