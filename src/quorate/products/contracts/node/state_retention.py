"""Retains the program and the newest known state of each contract that a node has dealt with, without a time limit. The
ledger stores only their digests, so a contract is lost if all nodes delete these blobs. A contract's *head* is its
current version and state, and a *hold* keeps blobs from expiring."""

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
    """The states that may be a contract's head: the key of each state's hold, with the version that it would have."""

    versions: dict[bytes, int] = {}


class StateRetention(ProviderPlugin):
    """Retains the states of the calls that a provider has run."""

    def __init__(self, node: Node) -> None:
        self._index = node.expiry_index

    def settled(self, job: Job, settlement: Settlement) -> None:
        if job.core.effective_call:
            hold_head_after(self._index, job, settlement)
            self._index.hold(settlement.agreement, ())

    def missed_settlement(self, job: Job, agreement: bytes) -> None:
        """Retain the states before and after the call, as either may be the head, until a newer head is known."""
        if call := job.core.effective_call:
            hold_head(self._index, call.contract, call.version, job.core.program.digest, call.state)
            _release_outdated(self._index, call.contract, {agreement: call.version + 1})


def hold_head(expiry_index: ExpiryIndex, contract: Digest, version: int, program: Digest, state: Digest) -> None:
    """Retain a head that the ledger reported, and release the previous state. Ignore an older head."""
    known = expiry_index.rows.load("held_version", contract)
    if known is None or int.from_bytes(known) < version:
        expiry_index.rows.put("held_version", contract, version.to_bytes(8))
        expiry_index.hold(contract, (program, state))
        _release_outdated(expiry_index, contract, {})


def hold_head_after(expiry_index: ExpiryIndex, job: Job, settlement: Settlement) -> None:
    """Retain the head that results from a job, if the job was a contract call."""
    if call := settlement.call:
        hold_head(expiry_index, call.contract, call.version, job.core.program.digest, call.state)


def _release_outdated(expiry_index: ExpiryIndex, contract: Digest, added: dict[bytes, int]) -> None:
    """Release the holds on versions up to the known head, which has its own hold, and record the remaining ones."""
    row = expiry_index.rows.load("possible_heads", contract)
    versions = (unpack(row, PossibleHeads).versions if row else {}) | added
    if versions:
        known = int.from_bytes(expiry_index.rows.load("held_version", contract) or b"")
        left = {holder: version for holder, version in versions.items() if version > known}
        for holder in sorted(versions.keys() - left.keys()):
            expiry_index.hold(holder, ())
        expiry_index.rows.put("possible_heads", contract, pack(PossibleHeads(left)) if left else None)
