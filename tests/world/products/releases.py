"""What the real client puts up in a world with `hosts`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from tests.support.values import made

from quorate.hosting.merkle_dag import HeldPieces, put_folder, put_release
from quorate.model.services.service_release import Release
from quorate.products.services.client.release_builder import PackedRelease


def world_app(files: Mapping[str, bytes] | None = None, **fields: Any) -> PackedRelease:
    """Whatever its files are, a `WorldApp` runs it."""
    pieces = HeldPieces()
    folder, _ = put_folder(pieces, files or {"app.wasm": b"one"})
    put_release(pieces, release := made(Release, **{"kind": "wasi", "files": folder, **fields}))
    return PackedRelease(release, pieces, ())
