"""Which clauses are older than the rule that a paying clause names its operators (docs/adr/clauses.md).

Dates in a log are the office's word, so they do not count. What counts is the witness's own copy of the log from an
earlier release, and an anchor or a receipt that the ledger has signed under an earlier protocol.
"""

from __future__ import annotations

from collections.abc import Iterable

from quorate.model.network import Checkpoint
from quorate.model.protocols import RULES
from quorate.model.serialization.codec import decode
from quorate.model.signing.signed_statements import Proven
from quorate.ports import Folder

FILE = "earlier-clauses"


def is_before_rule(proven: Proven) -> bool:
    """The caller has checked the proof."""
    return not any(RULES[decode(one.body, Checkpoint).protocol].clauses_name_operators for one in proven.checkpoints)


class EarlierClauses:
    """Their digests. The file has one on each line."""

    def __init__(self, folder: Folder) -> None:
        self._folder = folder
        self._digests = set((folder.read(FILE) or b"").decode().split())

    def __contains__(self, digest: str) -> bool:
        return digest in self._digests

    def add(self, digests: Iterable[str]) -> None:
        if (known := self._digests.union(digests)) != self._digests:
            self._folder.write({FILE: "\n".join(sorted(known)).encode()})
            self._digests = known
