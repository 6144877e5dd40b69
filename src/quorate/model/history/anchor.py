"""An anchor timestamps an agent's audit log by recording its size and root on the ledger (docs/adr/clauses.md)."""

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Path, Proven
from quorate.model.units import LEDGER_KEYS_MAX, MIB, Bytes32, Count, Hash, Ms, Node
from quorate.model.validators import Handovers

LOGS_MAX = 16
"""The maximum number of logs that one account may anchor."""


class Anchor(Value, frozen=True, tag="anchor"):
    """Transaction: the signer's `log` has `size` entries and this `root`. `log` is the SHA-256 of the log's key.
    `growth` proves that the log extends its last anchor (RFC 9162, section 2.1.4). An anchor carries no time of its
    own, so it cannot be backdated."""

    network: Hash
    log: Hash
    size: Count
    root: Hash
    growth: Path


class Anchored(Value, frozen=True, tag="anchored"):
    """Ledger event: the first `size` entries of the log existed at `time_ms`, and extend all its earlier anchors."""

    network: Hash
    account: Node
    log: Hash
    size: Count
    root: Hash
    height: Count
    time_ms: Ms


class AskAnchor(Value, frozen=True, tag="ask_anchor"):
    """A request for the last anchor of a log. A validator responds only once that anchor covers `size` entries."""

    network: Hash
    account: Node
    log: Hash
    size: Count
    nonce: Bytes32


class AnchorNews(Value, frozen=True, tag="anchor_news"):
    """The response to `AskAnchor`. `anchored` is None if the log has no anchor. Its proof arrives as `Proven`."""

    network: Hash
    nonce: Bytes32
    anchored: Anchored | None


class AnchorProof(Value, frozen=True, tag="anchor_proof"):
    """An `Anchored` event, with everything needed to verify it against the genesis."""

    size_max = 16 * MIB

    anchored: Proven
    handovers: Handovers
    stamps: Annotated[tuple[Stamp, ...], msgspec.Meta(max_length=LEDGER_KEYS_MAX)]
