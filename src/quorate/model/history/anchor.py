"""An anchor puts the size and the root of an agent's log on the ledger, which dates it (docs/adr/clauses.md)."""

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Path, Proven
from quorate.model.units import LEDGER_KEYS_MAX, MIB, Bytes32, Count, Hash, Ms, Node
from quorate.model.validators import Handovers

LOGS_MAX = 16
"""The most logs of one account."""


class Anchor(Value, frozen=True, tag="anchor"):
    """The signer's `log` has `size` entries and this `root`. `log` is the SHA-256 of the log's key. `growth` proves
    that the log begins with the entries of its last anchor (RFC 9162, section 2.1.4). An anchor has no time of its own,
    so nobody can date it back."""

    network: Hash
    log: Hash
    size: Count
    root: Hash
    growth: Path


class Anchored(Value, frozen=True, tag="anchored"):
    """Ledger event: the first `size` entries of the log existed at `time_ms`, and continue all its earlier anchors."""

    network: Hash
    account: Node
    log: Hash
    size: Count
    root: Hash
    height: Count
    time_ms: Ms


class AskAnchor(Value, frozen=True, tag="ask_anchor"):
    """A node asks the ledger for the last anchor of a log. A validator stays silent until that has `size` entries."""

    network: Hash
    account: Node
    log: Hash
    size: Count
    nonce: Bytes32


class AnchorNews(Value, frozen=True, tag="anchor_news"):
    """The ledger's answer. `anchored` is missing if the log has no anchor. Its proof arrives as `Proven`."""

    network: Hash
    nonce: Bytes32
    anchored: Anchored | None


class AnchorProof(Value, frozen=True, tag="anchor_proof"):
    """An `Anchored` event, with all that a reader needs who has the genesis."""

    size_max = 16 * MIB

    anchored: Proven
    handovers: Handovers
    stamps: Annotated[tuple[Stamp, ...], msgspec.Meta(max_length=LEDGER_KEYS_MAX)]
