"""Offline checks of who owns a log, and of how old its entries are. Entry 0 refers to the *binding*, a file in which
the owner signs the log's key. An *anchor* is the ledger's record of a size and root that the owner submitted."""

from __future__ import annotations

import hashlib

from quorate.crypto.checkpoints import ValidatorHistory, last_era
from quorate.crypto.digests import value_digest
from quorate.crypto.signing import Identity
from quorate.errors import BadSignature, BrokenLog, QuorateError
from quorate.model.history.anchor import Anchored, AnchorProof
from quorate.model.network import Genesis
from quorate.model.units import Digest
from quorate.model.users.grant import did_of
from quorate.products.clauses.audit.signed_checkpoints import TreeHead
from quorate.products.clauses.rules.log_entries import NO_LABELS, Entry, LogOpened, file_name
from quorate.receipt.events import verify_event
from quorate.texts.signed import read_signed, sign, signers_of
from quorate.texts.strict_parsers import json_bytes

BINDING_TYPE = "application/vnd.quorate.log-key+json"


def log_id(key: str) -> Digest:
    """Return the id of a log on the ledger."""
    return Digest(hashlib.sha256(key.encode()).digest())


def opening(owner: Identity, network: Digest, key: str, at_ms: int) -> tuple[LogOpened, bytes]:
    """Return entry 0 of the log with this key, and its binding."""
    origin = key.partition("+")[0]
    binding = sign(BINDING_TYPE, _encode_binding(origin, key, network.hex()), owner).to_bytes()
    entry = LogOpened(
        at_ms=at_ms,
        labels=NO_LABELS,
        origin=origin,
        key=key,
        network=network.hex(),
        owner=did_of(owner.node_id),
        binding=file_name(binding),
    )
    return entry, binding


def checked_opening(entry: Entry, binding: bytes, key: str, network: bytes) -> LogOpened:
    """Return entry 0. Raise BrokenLog unless it opens this key's log on this network, signed by its `owner`."""
    if not isinstance(entry, LogOpened) or (entry.origin, entry.key) != (key.partition("+")[0], key):
        raise BrokenLog("the audit log's first entry does not open the log with this key", field="entry 0")
    if entry.network != network.hex():
        raise BrokenLog(f"the log belongs to network {entry.network[:64]}, not to {network.hex()}", field="entry 0")
    try:
        text = read_signed(binding, BINDING_TYPE, "binding")
        found = (file_name(binding), text.payload, signers_of(text))
    except QuorateError as error:
        raise BrokenLog(str(error), field="entry 0") from None
    if found != (entry.binding, _encode_binding(entry.origin, key, entry.network), (entry.owner,)):
        raise BrokenLog("the log's owner has not signed the key of the log", field="entry 0")
    return entry


def checked_anchor(proof: AnchorProof, genesis: Genesis, opened: LogOpened) -> Anchored:
    """Return the event in `proof`. Raise a PeerError unless the ledger of `genesis` recorded it as an anchor of this
    log by its owner. The caller must compare `anchored_head` with the log."""
    proven, stamps = proof.anchored, {value_digest(stamp) for stamp in proof.stamps}
    needed = {signed.stamp for signed in proven.checkpoints}
    if (stamps, len(proof.stamps), len(proof.handovers)) != (needed, len(needed), last_era((proven,))):
        raise BadSignature(
            "the proof that the audit log is anchored on the ledger does not have exactly the validator signatures "
            "and handovers that it needs",
            field="anchor",
        )
    event = verify_event(proven, Anchored, ValidatorHistory(genesis, proof.handovers), proof.stamps)
    if (event.network.hex(), did_of(event.account), event.log) != (opened.network, opened.owner, log_id(opened.key)):
        raise BrokenLog(
            "the anchor (the ledger's record of an audit log) belongs to a different log, owner or network",
            field="anchor",
        )
    return event


def anchored_head(event: Anchored, origin: str) -> TreeHead:
    return TreeHead(origin, event.size, event.root)


def _encode_binding(origin: str, key: str, network: str) -> bytes:
    return json_bytes({"key": key, "network": network, "origin": origin})
