"""Ledger events that have no module of their own, unlike `EscrowOpened`, `Settlement` and the membership events."""

from typing import Annotated, Literal

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.settlement import Payment, ReputationEvent
from quorate.model.units import ROSTER_MAX, Bytes32, Count, Hash, Micro, Ms, Node, Word


class Registered(Value, frozen=True, tag="registered"):
    """Ledger event: `account` has registered itself. Its id is the digest of its key bundle."""

    network: Hash
    account: Node
    role: Word
    height: Count
    time_ms: Ms


class Deployed(Value, frozen=True, tag="deployed"):
    """Ledger event: the contract with the id `contract` was deployed, and has its initial state."""

    network: Hash
    contract: Hash
    deployer: Node
    height: Count
    time_ms: Ms


class PanelDrawn(Value, frozen=True, tag="panel_drawn"):
    """Ledger event: a *panel*, the providers that run a contract's calls, was drawn. `candidates` has one provider of
    each operator that could run the contract at that moment, all with `engine`. `beacon` decides their order
    (`cohort.selection.panel_order`). The first ones that still have a valid offer run the calls."""

    network: Hash
    contract: Hash
    beacon: Bytes32
    engine: Word
    candidates: Annotated[tuple[Node, ...], msgspec.Meta(max_length=ROSTER_MAX)]
    height: Count
    time_ms: Ms


class WindowsOpened(Value, frozen=True, tag="windows_opened"):
    """Ledger event: time windows have opened, and the agreement ends after `reveal_by_ms` at the earliest. With the
    cause `force`, which moves a round's vote to the ledger, members commit until `commit_by_ms`, and reveal after it.
    With `cancel` and `settle`, both times are equal, and until then a member may post its commitment or force its
    round. With `roll` (a check that members are online), a member must respond by then, or its offers become
    invalid."""

    network: Hash
    agreement: Hash
    cause: Literal["force", "cancel", "settle", "roll"]
    round: Count
    commit_by_ms: Ms
    reveal_by_ms: Ms
    height: Count
    time_ms: Ms


class Absent(Value, frozen=True, tag="absent"):
    """Ledger event: `account` has missed more hours than its promise of uptime allows. `reputation` has one entry for
    each excess hour. `burnt_micro` was taken from its stake."""

    network: Hash
    account: Node
    burnt_micro: Micro
    reputation: Annotated[tuple[ReputationEvent, ...], msgspec.Meta(max_length=1024)]
    height: Count
    time_ms: Ms


class Slashed(Value, frozen=True, tag="slashed"):
    """Ledger event: `offender` signed two contradictory statements about one agreement (protocol R8), or a claim with
    an invalid proof. It loses its bond."""

    network: Hash
    agreement: Hash
    offender: Node
    payments: Annotated[tuple[Payment, ...], msgspec.Meta(max_length=1024)]
    reputation: Annotated[tuple[ReputationEvent, ...], msgspec.Meta(max_length=1024)]
    height: Count
    time_ms: Ms
