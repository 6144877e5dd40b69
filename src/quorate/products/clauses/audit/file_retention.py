"""Decides which files beside the log have been kept long enough.

A file stays until every case that names it has ended, and the `keep` of that case's clause has passed since. Signed
texts and the binding of the log stay for ever, because no other entry can be understood without them.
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
    """The last use of each file whose time is over. `uses` are sorted by file and place. `ends_ms` has the cases that
    have ended, and `keep_ms` the clauses by name@version."""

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
    """The uses of one file that came after its last deletion. A later case may have brought the same bytes again."""
    live: list[FileUse] = []
    for use in uses:
        live.append(use)
        if use.kind == "deletion":
            live.clear()
    return live


def _name(use: FileUse) -> FileName:
    return use.name
