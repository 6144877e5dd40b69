"""A script, as far as the choice of its packages depends on it."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from quorate.client.drafting.python.packages.environments import Environment, environments


class Importer(NamedTuple):
    """A script that lies in `folder`. Without one, only its block counts, and nothing else of this machine. One that
    `is_running` is part of this process, as a function is. `own` has the user's top-level modules that it imports."""

    path: str
    source: bytes
    folder: Path | None
    is_running: bool = False
    own: frozenset[str] = frozenset()

    @property
    def has_block(self) -> bool:
        return b"# /// script" in map(bytes.rstrip, self.source.removeprefix(b"\xef\xbb\xbf").splitlines())

    def environments(self) -> list[Environment]:
        return environments(self.folder, is_running=self.is_running) if self.folder else []
