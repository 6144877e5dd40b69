"""Stores the large inputs of jobs as automatically named data sets.

The name is `auto-` and a digest of the files' paths, so a second job with the same files reuses the set, and changed
files replace it. Each upload removes the other automatic sets if they are old or too many, or if the node is full.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from collections.abc import Sequence
from functools import partial

from quorate.client.data.data_files import DataSource
from quorate.client.data.datasets import DataProgress, DataSets
from quorate.client.keys.keyring import AUTOMATIC_NAME, Keyring
from quorate.crypto.digests import digest
from quorate.errors import DiskFull, UnknownData, WorldError
from quorate.model.job_parts.dataset import DataSet
from quorate.model.runs.large_files import LocalFile

SETS_KEPT = 4  # older automatic sets beyond this number are removed, unless they were used recently
KEPT_S = 7 * 24 * 3600
"""How long an unused set is kept. Providers keep their copies for the same time."""
RECENT_S = 600
"""A set that was used within this time is never removed, because another process may be about to submit its job."""


class AutomaticData:
    """The automatic data sets of one user at one node."""

    def __init__(self, sets: DataSets, keyring: Keyring) -> None:
        self._sets = sets
        self._keyring = keyring

    async def upload(self, files: Sequence[LocalFile], progress: DataProgress | None, content: bytes = b"") -> DataSet:
        """Upload the chunks that the node lacks, and return the files' data set. Raises UnreadableFile and DiskFull.

        An optional digest of the files, `content`, names the set instead. No file is then read if the node has the set.
        """
        places = [os.fsencode(text) for file in files for text in (file.path, file.source)]
        name = f"auto-{(content or digest('data content', *places)).hex()[:12]}"
        origin = files[0].source if len(files) == 1 else os.path.commonpath([file.source for file in files])
        source = await asyncio.to_thread(DataSource, files, origin)
        await self._remove_unused(name, SETS_KEPT - 1)
        add = partial(self._sets.add_in_turn, source, name, progress, is_named_by_content=bool(content))
        try:
            return await add()
        except DiskFull:
            if not await self._remove_unused(name, 0):
                raise
        return await add()

    async def _remove_unused(self, wanted: str, kept_count: int) -> bool:
        """Remove automatic sets other than `wanted`, and return whether any was removed. Recently used sets are kept,
        as are the `kept_count` newest unless they have expired. The node keeps chunks for as long as a job needs
        them."""
        names = filter(AUTOMATIC_NAME.fullmatch, self._keyring.data_names())
        ages = sorted((time.time() - self._keyring.data_used_s(name), name) for name in names if name != wanted)
        has_removed = False
        for place, (age_s, name) in enumerate(ages):
            if age_s > (KEPT_S if place < kept_count else RECENT_S):
                with contextlib.suppress(WorldError, UnknownData):  # another process is using the set or has removed it
                    await self._sets.remove(name)
                    has_removed = True
        return has_removed
