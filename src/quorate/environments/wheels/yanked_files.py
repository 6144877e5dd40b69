"""Warns of locked wheels that their authors have yanked. Locks are cached, so the index is checked again weekly."""

from __future__ import annotations

import hashlib
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import msgspec

from quorate.environments.stored_json import store_json
from quorate.environments.wheels.catalog import PAGES_AT_ONCE, Catalog, Release
from quorate.environments.wheels.declared_packages import DeclaredPackages
from quorate.environments.wheels.uv import FoundWheel
from quorate.errors import WorldError
from quorate.files.user_cache import cache_folder

RECHECK_S = 7 * 24 * 3600


def warn_of_yanked(wheels: Mapping[str, FoundWheel], declared: DeclaredPackages, catalog: Catalog) -> list[str]:
    """Return a warning for each locked wheel that was yanked from its index.

    uv takes a yanked file only for a pin, so the first check covers only pinned packages.
    """
    listed = {name: found.wheel for name, found in wheels.items() if found.address}
    if not listed:
        return []
    key = hashlib.sha256(b"".join(wheel.sha256 for wheel in listed.values())).hexdigest()
    path = cache_folder() / "locks" / f"yanked-{key}.json"
    cached: list[str] | None = None
    with suppress(OSError, msgspec.MsgspecError):
        cached = msgspec.json.decode(path.read_bytes(), type=list[str])
        if time.time() - path.stat().st_mtime < RECHECK_S:
            return cached

    def list_releases(name: str) -> list[Release]:
        if cached is not None:
            return catalog.list_again(name, f"=={listed[name].version}", declared.index_of(name))
        return catalog.releases(name, declared.limits(name), declared.index_of(name)) if declared.pin(name) else []

    lines = cached or []
    with suppress(WorldError), ThreadPoolExecutor(PAGES_AT_ONCE) as threads:  # a cached lock must also work offline
        lines = [
            f"{name} {release.version} was yanked from the index: {file.yanked}"
            for name, releases in zip(listed, threads.map(list_releases, listed), strict=True)
            for release in releases
            for file in release.files
            if file.yanked and file.name == listed[name].file_name
        ]
    store_json(path, lines)
    return lines
