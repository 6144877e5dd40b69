"""Decides which of the files that are stored with the log have reached the end of their retention.

A file stays until every case that refers to it has ended, and the `keep` period of that case's clause has passed.
Signed texts and the owner's signature of the log key stay forever, because all other entries depend on them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import groupby

from quorate.products.clauses.audit.index import FileUse
from quorate.products.clauses.rules.log_entries import FileName

FOR_EVER = ("log", "published")
"""The kinds of entries whose files are never deleted."""


def due_files(
    uses: Iterable[FileUse], ends_ms: Mapping[str, int], keep_ms: Mapping[str, int], now_ms: int
) -> Iterator[FileUse]:
    """Yield the last use of each expired file. `uses` are sorted by file and log index. `ends_ms` has the end times of
    ended cases, and `keep_ms` the retention period of each clause by name@version."""

    def is_over(use: FileUse) -> bool:
        since_ms = ends_ms.get(use.case) if use.case else use.at_ms
        if use.kind in FOR_EVER or since_ms is None or use.clause not in keep_ms:
            return False
        return max(since_ms, use.at_ms) + keep_ms[use.clause] <= now_ms

    for _, of_file in groupby(uses, key=_name):
        live = since_deletion(of_file)
        if live and all(map(is_over, live)):
            yield live[-1]


def since_deletion(uses: Iterable[FileUse]) -> list[FileUse]:
    """Return a file's uses since its last deletion. A later case may have stored the same bytes again."""
    live: list[FileUse] = []
    for use in uses:
        live.append(use)
        if use.kind == "deletion":
            live.clear()
    return live


def _name(use: FileUse) -> FileName:
    return use.name
