"""Keeps the program of each contract that a node has dealt with, and the newest state that it knows of.

The ledger has only their digests, so a contract is lost if all nodes remove these bytes. They have no time limit.
"""

from __future__ import annotations

import msgspec

from quorate.model.job import Job
from quorate.model.settlement import Settlement
from quorate.model.units import Digest
from quorate.node.loop.rows import pack, unpack
from quorate.node.node import Node
from quorate.node.plugins import ProviderPlugin
from quorate.node.retention.expiry_index import ExpiryIndex


class PossibleHeads(msgspec.Struct, array_like=True):
    """The holders of states that may be the head of one contract, each with the version that it would have."""

    versions: dict[bytes, int] = {}


class StateRetention(ProviderPlugin):
    """Holds the states of the calls that a provider has run."""

    def __init__(self, node: Node) -> None:
        self._index = node.expiry_index

    def settled(self, job: Job, settlement: Settlement) -> None:
        if job.core.effective_call:
            hold_head_after(self._index, job, settlement)
            self._index.hold(settlement.agreement, ())

    def missed_settlement(self, job: Job, agreement: bytes) -> None:
        """Either the state before the call or the one that `agreement` holds may be the head. Both stay until this
        node learns of a newer head than the call ran on."""
        if call := job.core.effective_call:
            hold_head(self._index, call.contract, call.version, job.core.program.digest, call.state)
            _release_outdated(self._index, call.contract, {agreement: call.version + 1})


def hold_head(expiry_index: ExpiryIndex, contract: Digest, version: int, program: Digest, state: Digest) -> None:
    """Notes a head that the ledger has stated. The state before it may go. An older head changes nothing."""
    known = expiry_index.rows.load("held_version", contract)
    if known is None or int.from_bytes(known) < version:
        expiry_index.rows.put("held_version", contract, version.to_bytes(8))
        expiry_index.hold(contract, (program, state))
        _release_outdated(expiry_index, contract, {})


def hold_head_after(expiry_index: ExpiryIndex, job: Job, settlement: Settlement) -> None:
    """Notes the head after a job, if it was a call."""
    if call := settlement.call:
        hold_head(expiry_index, call.contract, call.version, job.core.program.digest, call.state)


def _release_outdated(expiry_index: ExpiryIndex, contract: Digest, added: dict[bytes, int]) -> None:
    """Ends the holds for versions up to the known head, which has a hold of its own. Remembers the others."""
    row = expiry_index.rows.load("possible_heads", contract)
    versions = (unpack(row, PossibleHeads).versions if row else {}) | added
    if versions:
        known = int.from_bytes(expiry_index.rows.load("held_version", contract) or b"")
        left = {holder: version for holder, version in versions.items() if version > known}
        for holder in sorted(versions.keys() - left.keys()):
            expiry_index.hold(holder, ())
        expiry_index.rows.put("possible_heads", contract, pack(PossibleHeads(left)) if left else None)
