"""A member that has lost its store finds its openings on the ledger, where it has sealed them for itself."""

from __future__ import annotations

from collections.abc import Container, Iterator

from quorate.crypto.sealed_backups import open_sealed_backup
from quorate.crypto.wrapping import SealKey
from quorate.model.claim import Opening
from quorate.model.codec import decode
from quorate.model.departure import Obligations
from quorate.model.transaction import ForceReveal


def lost_reveals(found: Obligations, live: Container[bytes], key: SealKey, now_ms: int) -> Iterator[ForceReveal]:
    """The reveals that save the bonds of commitments whose leases are not among the `live` ones."""
    for due in found.due:
        is_time = now_ms > due.commit_by_ms  # an earlier vote could be copied
        if due.sealed_opening and is_time and due.agreement not in live:
            opening = decode(open_sealed_backup(key, due.sealed_opening, due.agreement), Opening)
            yield ForceReveal(opening.network, due.agreement, opening.round, opening, result=b"")
