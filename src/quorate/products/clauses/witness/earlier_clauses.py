"""Tracks the clauses that predate the rule that a paying clause must name its operators (docs/adr/clauses.md).

Dates in a log prove nothing, because the agent writes them. The accepted evidence is the witness's own copy of the log
from an earlier release, or a receipt or *anchor* (a record of the log) that the ledger signed under an earlier
protocol.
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
    """Return whether the proof was signed under a protocol without the rule. The caller must have verified it."""
    return not any(RULES[decode(one.body, Checkpoint).protocol].clauses_name_operators for one in proven.checkpoints)


class EarlierClauses:
    """The persistent set of these clauses' digests, stored one per line."""

    def __init__(self, folder: Folder) -> None:
        self._folder = folder
        self._digests = set((folder.read(FILE) or b"").decode().split())

    def __contains__(self, digest: str) -> bool:
        return digest in self._digests

    def add(self, digests: Iterable[str]) -> None:
        if (known := self._digests.union(digests)) != self._digests:
            self._folder.write({FILE: "\n".join(sorted(known)).encode()})
            self._digests = known
