"""A native app for the world, whose members differ as the body of a request says.

    script = AppScript.install(monkeypatch)
    service = await opened(world, **NATIVE)
    script.seat(service)
    await service.send(b"split:aabb")

Members have the ranks 0 (the leader when `seat` is called) to 3. An ordinary body counts as in `WorldApp`. These words
of a body, or of a release's label for its start, change that:

- `split:aabb` gives each rank a letter. Members with different letters reach different states.
- `wait:0,0,9,9` gives each rank the seconds that the call takes.
- `once` gives other bytes if a member runs this body for a second time.

The logs of members always differ.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Sequence
from typing import Any

import pytest
from msgspec.structs import replace
from tests.world.products.apps import FUEL, WorldApp
from tests.world.products.hosts import WorldService

from quorate.hosting.merkle_dag import Pieces, put_folder, read_file, walk_files
from quorate.model.services.service_release import EDITION, RUN_MS_DEFAULT, Release
from quorate.model.services.web import sentence
from quorate.products.services.runtime.runner_interface import AppCall, AppEnd, AppState

NATIVE: dict[str, Any] = {
    "kind": "python",
    "edition": EDITION,
    "native_entry": "scripted",
    "run_ms": RUN_MS_DEFAULT,
    "fuel": FUEL,
}
"""The fields of a native release."""


class AppScript:
    """`runs` counts how often each rank has run each body. A runner that has no rank counts as rank 0."""

    def __init__(self) -> None:
        self.runs = Counter[tuple[int, bytes]]()
        self._service: WorldService | None = None
        self._members: list[Any] = []

    @classmethod
    def install(cls, monkeypatch: pytest.MonkeyPatch) -> AppScript:
        """Make every `WorldApp` follow a new script for native releases, and start any release."""
        script, usual = cls(), WorldApp.run

        async def run(
            app: WorldApp, release: Release, state: AppState, calls: Sequence[AppCall], pieces: Pieces
        ) -> list[AppEnd]:
            if not release.is_native:
                is_start = calls[0].is_start
                return (
                    [AppEnd(sentence(200, ""), state)] if is_start else await usual(app, release, state, calls, pieces)
                )
            ends: list[AppEnd] = []
            for call in calls:
                ends.append(await script._run_call(app, release, call, ends[-1].state if ends else state, pieces))
            return ends

        monkeypatch.setattr(WorldApp, "run", run)
        return script

    def seat(self, service: WorldService) -> None:
        """Give the present members their ranks, which they keep through restarts and later terms."""
        self._service = service
        self._members = [service.leader, *service.followers]

    def _find_rank(self, app: WorldApp) -> int:
        for rank, computer in enumerate(self._members):
            try:
                if self._service is not None and self._service.kept(computer).program.runner is app:
                    return rank
            except (AssertionError, AttributeError, KeyError):  # the member is down
                continue
        return 0

    async def _run_call(
        self, app: WorldApp, release: Release, call: AppCall, state: AppState, pieces: Pieces
    ) -> AppEnd:
        rank = self._find_rank(app)
        text = release.label.encode() if call.is_start else call.request.body
        if call.origin == "timer":
            text = release.label.encode().partition(b"tick ")[2]
        elif call.is_start:
            text = text.partition(b"tick ")[0]
        words = dict(word.partition(b":")[::2] for word in text.split())
        self.runs[rank, text] += 1
        await asyncio.sleep(float(words[b"wait"].split(b",")[rank]) if b"wait" in words else 0.002)
        if call.origin == "owner":
            end = AppEnd(sentence(200, "[]"), state, FUEL)
        else:
            end = app.end(call, state, pieces)
        mark = words[b"split"][rank : rank + 1] if b"split" in words else b""
        mark += b"%d" % self.runs[rank, text] if b"once" in words else b""
        if mark and not call.is_read:
            files = {path: b"".join(read_file(pieces, file)) for path, file in walk_files(pieces, end.state.folder)}
            end = replace(end, state=AppState(*put_folder(pieces, {**files, "mark": mark})))
        return replace(end, log=b"rank %d" % rank)
