"""Lets a node survive a full disk. While space is low, the node accepts no new work.

When a save fails, its turn (one iteration of the node's loop) has already changed the node's memory. If the node went
on, peers would learn states that a crash could undo. If it exited, promised work would be lost. So it retries the save
until there is room. Meanwhile it runs no turns, but still sends heartbeats.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from quorate.errors import DiskFull
from quorate.model.units import Digest
from quorate.ports import Blobs, Row, Store

log = logging.getLogger("quorate.node")

RETRY_S = 0.5

Rows = Mapping[tuple[str, bytes], bytes | None]


@dataclass(eq=False)
class Saving:
    """The rows and blobs of one turn, and the blobs that it removes."""

    rows: Rows
    blobs: Sequence[bytes]
    removed: Sequence[Digest]
    is_done: bool = False


class Disk:
    """Saves the rows and blobs of turns. `lacking` returns the reason why there is too little space for new work, or an
    empty string; `lack` is the latest reason. `changed` is called when the node stops or resumes accepting work."""

    def __init__(self, store: Store, blobs: Blobs, lacking: Callable[[], str], changed: Callable[[], None]) -> None:
        self._store = store
        self._blobs = blobs
        self._lacking = lacking
        self._changed = changed
        self._under_way: list[Saving] = []
        self._attempts = 0
        self._last: asyncio.Future[None] | None = None
        self._full = ""
        self.lack = ""
        self.saves = 0
        self.saves_s = 0.0

    @property
    def is_stuck(self) -> bool:
        """Whether a save is waiting for disk space."""
        return bool(self._full)

    def poll(self) -> None:
        """Update `lack` from the current free space. The node calls this every second."""
        lack = self._full or self._lacking()
        before, self.lack = self.lack, lack
        if bool(lack) != bool(before):
            log.warning(
                "%s",
                f"the node accepts no new work: {lack}"
                if lack
                else "there is enough disk space again, so the node accepts new work",
            )
            self._changed()

    def require_room(self) -> None:
        """Raise DiskFull if there is too little space for new work."""
        if self.lack:
            raise DiskFull(self.lack, field="disk", fix="free some space on the machine of this node, then try again")

    async def save(self, rows: Rows, blobs: Sequence[bytes], removed: Sequence[Digest] = ()) -> None:
        """Return once this save and all earlier saves are on disk. Wait while the disk is full; raise other errors."""
        earlier, done = self._last, asyncio.get_running_loop().create_future()
        self._last = done
        saving = Saving(rows, blobs, removed)
        could_overtake = any(map(self._is_multi_step, self._under_way))
        self._under_way.append(saving)
        if could_overtake and earlier:
            await earlier  # otherwise the older rows could overwrite the newer rows
        try:
            if not saving.is_done:
                await self._attempt(saving)
        except DiskFull as error:
            if earlier:
                await earlier
            if not saving.is_done:
                await self._wait_for_room(error)
        if earlier:
            await earlier
        self._under_way.remove(saving)
        done.set_result(None)

    async def _wait_for_room(self, error: DiskFull) -> None:
        self._full = error.message
        self.poll()
        while self._full:
            await asyncio.sleep(RETRY_S)
            if self._attempts == 0:
                await self._retry_all()
        self.poll()

    async def _retry_all(self) -> None:
        """Retry all waiting saves as one, without the rows that a later, successful save has already overwritten."""
        rows: dict[tuple[str, bytes], bytes | None] = {}
        for one in self._under_way:
            rows |= one.rows
            if one.is_done:
                rows = {name: value for name, value in rows.items() if name not in one.rows}
        waiting = [one for one in self._under_way if not one.is_done]
        removed = [digest for one in waiting for digest in one.removed]
        try:
            await self._attempt(Saving(rows, [data for one in waiting for data in one.blobs], removed))
        except DiskFull:
            return
        for one in waiting:
            one.is_done = True
        self._full = ""

    async def _attempt(self, saving: Saving) -> None:
        """Save blobs before the rows that refer to them, so that a crash leaves no row without its blob. Small blobs
        are instead written together with the rows and share their sync, unless the disk is nearly full. For a disk that
        fills unnoticed, see docs/security/jobs.md."""
        self._attempts += 1
        try:
            if saving.removed:
                await self._blobs.remove(*saving.removed)
            if self._is_multi_step(saving):
                await self._save_blobs(saving.blobs)
                await self._save_rows(saving.rows)
            elif saving.blobs or saving.rows:
                await asyncio.gather(self._save_blobs(saving.blobs), self._save_rows(saving.rows))
            saving.is_done = True
        finally:
            self._attempts -= 1

    def _is_multi_step(self, saving: Saving) -> bool:
        """Return whether the rows of a save must wait for its blobs, or may have to wait for disk space."""
        return bool(self.lack or saving.removed) or any(len(data) > self._blobs.row_bytes_max for data in saving.blobs)

    async def _save_blobs(self, blobs: Sequence[bytes]) -> None:
        if blobs:
            await self._blobs.put_many(blobs)

    async def _save_rows(self, rows: Rows) -> None:
        if rows:
            now_s = asyncio.get_running_loop().time
            began_s = now_s()
            await self._store.save([Row(kind, key, value) for (kind, key), value in rows.items()])
            self.saves += 1
            self.saves_s += now_s() - began_s
