"""Installs a model for `quorate function add`, and shows the download progress."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

from rich.progress import BarColumn, DownloadColumn, Progress, TimeRemainingColumn, TransferSpeedColumn

from quorate.cli.terminal import foreground, render
from quorate.client.formatting.units import size
from quorate.client.transport.package_download import from_peers
from quorate.execute.functions.catalogue import CatalogueModel
from quorate.execute.functions.model_install import ModelInstaller
from quorate.node.roles.provider.available_memory import require_room

PLAIN_STEPS = 10  # the most progress lines that are printed when no bar is shown


def install_model(model: CatalogueModel, folder: Path | None, providers: int) -> None:
    """Describe, download and convert a model. `providers` is the number of local providers that will load it."""
    origin = model.repository
    if model.is_added:
        origin = f"{origin}@{model.revision}" if origin else str(folder or "a directory")
    render.note_field("model", f"{model.name} ({model.task}), from {origin}")
    render.note_field("licence", "; ".join(filter(None, (model.licence, model.notice))))
    sizes = map(size, (model.download_bytes, model.converted_bytes, model.loaded_bytes))
    render.note_field("size", "{} to download, {} on disk once converted, {} in each provider's memory".format(*sizes))
    require_room(model, providers)
    foreground.on_interruption("interrupted; completed downloads are kept; run the command again to continue")
    ModelInstaller(model, render.note, from_peers).install(
        folder, _show_bar if render.wants_motion(sys.stderr) else _log_progress
    )


@contextlib.contextmanager
def _show_bar(total_bytes: int) -> Iterator[Callable[[int], None]]:
    columns = (
        "downloading",
        BarColumn(),
        DownloadColumn(binary_units=True),
        TransferSpeedColumn(),
        TimeRemainingColumn(),
    )
    with Progress(*columns, console=render.console(sys.stderr)) as progress:
        task = progress.add_task("", total=total_bytes)
        yield lambda count: progress.advance(task, count)


@contextlib.contextmanager
def _log_progress(total_bytes: int) -> Iterator[Callable[[int], None]]:
    done_bytes = 0

    def advance(count: int) -> None:
        nonlocal done_bytes
        before, done_bytes = done_bytes, done_bytes + count
        if PLAIN_STEPS * done_bytes // total_bytes > PLAIN_STEPS * before // total_bytes:
            render.note(f"downloaded {size(done_bytes)} of {size(total_bytes)}")

    render.note(f"downloading {size(total_bytes)}")
    yield advance
