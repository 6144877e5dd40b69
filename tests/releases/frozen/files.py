"""Finds the frozen releases, and computes the digests that protect their files."""

from __future__ import annotations

import json
from collections.abc import Iterable
from hashlib import sha256
from pathlib import Path
from typing import Any

RELEASES = Path(__file__).resolve().parent.parent
RECORD = "frozen.json"
"""This file marks a release as frozen. It has the commit, the newest protocol, and the digest of the other files."""


def list_releases(having: str = RECORD) -> list[str]:
    """Return the releases whose folder has this file, the oldest first."""
    names = (path.relative_to(RELEASES).parts[0] for path in RELEASES.glob(f"*.*.*/{having}"))
    return sorted(names, key=lambda name: [int(number) for number in name.split(".")])


def read_json(release: str, name: str) -> Any:
    return json.loads((RELEASES / release / name).read_text(encoding="utf-8"))


def compute_digest(folder: Path, files: Iterable[Path]) -> str:
    """Return the digest of those `files` that are in `folder`, without its record, scripts and pages."""
    listed = ""
    for path in sorted(files):
        if path.is_relative_to(folder) and path.suffix not in (".py", ".md") and path != folder / RECORD:
            listed += f"{path.relative_to(folder)} {sha256(path.read_bytes()).hexdigest()}\n"
    return sha256(listed.encode()).hexdigest()
