"""Bodies share bounded room, and large blobs go to disk while they arrive."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from starlette.types import Message
from tests.support.fakes.handlers import BoxedHandler

from quorate.adapters.blobs import FileBlobs
from quorate.api import routes
from quorate.api.bodies import SharedBytes
from quorate.crypto.digests import blob_digest
from quorate.errors import TooFast
from quorate.model.units import MIB

DATA = os.urandom(3 * MIB)
DIGEST = blob_digest(DATA)


class Sender:
    """One request whose body comes in parts, as its sender pleases."""

    def __init__(self, door: routes.ApiApp, method: str = "PUT", path: str = f"/v1/blobs/{DIGEST.hex()}") -> None:
        self._parts: asyncio.Queue[Message] = asyncio.Queue()
        self._ready = asyncio.Event()
        self.status = 0
        headers = [(b"content-length", b"%d" % len(DATA))]
        scope = {"type": "http", "method": method, "path": path, "query_string": b"", "headers": headers}
        self._asked = asyncio.ensure_future(door.at_socket(scope, self._next, self._hear))
        self._asked.add_done_callback(lambda _: self._ready.set())

    async def _next(self) -> Message:
        if self._parts.empty():
            self._ready.set()
        return await self._parts.get()

    async def _hear(self, message: Message) -> None:
        self.status = message.get("status", self.status)

    async def send(self, part: bytes | None, *, last: bool = False) -> int:
        """Returns when the API wants more, or has ended. None hangs up."""
        assert not self._asked.done()
        self._ready.clear()
        self._parts.put_nowait(
            {"type": "http.request" if part else "http.disconnect", "body": part, "more_body": not last}
        )
        await self._ready.wait()
        return self.status


@pytest.fixture
async def partial(desk: BoxedHandler, tmp_path: Path) -> AsyncIterator[Path]:
    desk.blobs = FileBlobs(tmp_path / "blobs")
    yield tmp_path / "blobs" / "partial"
    await desk.blobs.close()


async def test_an_unfinished_upload_is_on_disk_and_goes_with_its_sender(desk: BoxedHandler, partial: Path) -> None:
    upload = Sender(routes.ApiApp(desk.handlers))
    await upload.send(DATA[: 2 * MIB])
    assert [path.read_bytes() for path in partial.iterdir()] == [DATA[: 2 * MIB]]
    await upload.send(None)
    assert (list(partial.iterdir()), await desk.blobs.has(DIGEST)) == ([], False)


async def test_a_liar_neither_spoils_nor_finishes_the_upload_of_another(desk: BoxedHandler, partial: Path) -> None:
    door = routes.ApiApp(desk.handlers)
    honest, liar = Sender(door), Sender(door)
    await honest.send(DATA[:MIB])
    await liar.send(bytes(MIB))
    assert await liar.send(DATA[MIB:], last=True) == 422
    assert await honest.send(DATA[MIB:], last=True) == 204
    assert (await desk.blobs.get(DIGEST), list(partial.iterdir())) == (DATA, [])


async def test_unfinished_questions_share_one_bound(desk: BoxedHandler, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(routes, "BODIES_BYTES_MAX", 3 * MIB)
    door = routes.ApiApp(desk.handlers)
    stuck = Sender(door, "POST", "/v1/jobs")
    assert await stuck.send(DATA[: 2 * MIB]) == 0
    assert await Sender(door, "POST", "/v1/jobs").send(DATA, last=True) == 429
    await stuck.send(None)
    assert await Sender(door, "POST", "/v1/jobs").send(DATA, last=True) == 400


def test_one_tenant_leaves_room_for_the_others() -> None:
    room = SharedBytes(100, "body")
    with ExitStack() as held:
        room.take(b"a", 50, held)
        with pytest.raises(TooFast, match="50 bytes"):
            room.take(b"a", 1, held)
        room.take(b"b", 50, held)
        with pytest.raises(TooFast, match="100 bytes"):
            room.take(b"c", 1, held)
