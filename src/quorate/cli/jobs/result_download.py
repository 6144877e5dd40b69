"""Saves the files of a result from a network, and shows the progress of the large ones."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from functools import partial

from quorate.client.results.large_files import FileContent, LargeContent, NodeSource
from quorate.client.results.result_files import SavedFile


async def save_with_progress(
    files: Mapping[str, FileContent], save: Callable[[], list[SavedFile]], *, json: bool
) -> list[SavedFile]:
    """Call `save`, which writes `files`. A download runs in a thread, so that Ctrl-C can interrupt it."""
    source = next((content.source for content in files.values() if isinstance(content, LargeContent)), None)
    if not isinstance(source, NodeSource):
        return save()
    from quorate.cli.terminal import foreground
    from quorate.cli.terminal.transfer_display import TransferDisplay

    foreground.on_interruption("interrupted; your node keeps the result, and `quorate result` continues the download")
    with TransferDisplay(json=json) as display:
        source.progress = partial(display, "receiving")
        try:
            return await asyncio.to_thread(save)
        except asyncio.CancelledError:
            source.stop.set()
            raise
