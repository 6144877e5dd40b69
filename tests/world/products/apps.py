"""The app of every service in the world. It takes virtual time, and its state lies in real pieces.

A message adds one to the file `count`, and writes its body to `last`. The reply is the new count and the body; a read
gets the count. The body `fail` fails, `slow` takes two seconds, and `pause` pauses the ticks. A body such as
`send:NAME` is a letter to that service. Every message is an event of the stream `all`. A release with the label
`broken` does not start. A read of `/last` gets that file, and the reply to an upload has only the start of its body.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from random import Random

from quorate.hosting.chunked_bodies import read_body
from quorate.hosting.merkle_dag import Pieces, put_folder, read_file, walk_files
from quorate.model.services.service_release import Release
from quorate.model.services.web import WebHeader, WebReply, sentence
from quorate.model.units import Digest
from quorate.products.services.runtime.runner_interface import AppCall, AppEnd, AppState

FUEL = 1_000_000


def count_in(pieces: Pieces, folder: Digest) -> int:
    file = dict(walk_files(pieces, folder)).get("count")
    return int(b"".join(read_file(pieces, file))) if file else 0


class WorldApp:
    """An `AppRunner`."""

    def __init__(self, dice: Random) -> None:
        self._dice, self.closings = dice, 0

    def lacks(self, release: Release) -> str:
        return ""

    async def trial(self, release: Release, pieces: Pieces) -> str:
        return "it is broken" if release.label == "broken" else ""

    async def run(self, release: Release, state: AppState, calls: Sequence[AppCall], pieces: Pieces) -> list[AppEnd]:
        slow = sum(call.request.body == b"slow" for call in calls)
        await asyncio.sleep(self._dice.randint(1, 3) * len(calls) / 1000 + 2 * slow)
        ends: list[AppEnd] = []
        for call in calls:
            ends.append(self.end(call, ends[-1].state if ends else state, pieces))
        return ends

    def end(self, call: AppCall, state: AppState, pieces: Pieces) -> AppEnd:
        count, body = count_in(pieces, state.folder), read_body(call.request, pieces)
        if call.is_read and call.request.target == "/last":
            last = dict(walk_files(pieces, state.folder))["last"]
            return AppEnd(WebReply(200, (), b"".join(read_file(pieces, last))), state, FUEL)
        if body == b"fail":
            return AppEnd(sentence(500, "the app has failed"), state, FUEL, b"a traceback")
        if call.is_read:
            return AppEnd(WebReply(200, (), b"%d" % count), state, FUEL, wrote=call.request.target == "/writes")
        after = AppState(*put_folder(pieces, {"count": b"%d" % (count + 1), "last": body}))
        body = body[:16] if call.request.chunked else body
        reply = WebReply(200, (WebHeader("quorate-ticks", "pause"),) * (body == b"pause"), b"%d %b" % (count + 1, body))
        letters = ((body[5:].decode(), b"%d" % call.number),) if body.startswith(b"send:") else ()
        return AppEnd(reply, after, FUEL, b"", (("all", body[:100]),), letters)

    async def close(self) -> None:
        self.closings += 1
