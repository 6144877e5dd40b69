"""The transactions, the event and the message that only a job with the proof `confirm` has (docs/adr/check.md)."""

from typing import Annotated

import msgspec

from quorate.model.protocols import CHECK_PROTOCOL
from quorate.model.serialization.codec import Value
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import COHORT_MAX, DAY_MS, Bytes32, Count, Hash, Ms, Node

SLEEP_MS_MAX = 7 * DAY_MS
"""For how long after its last offer a provider can stay in the pool, and that offer can be used."""


class AskClaim(Value, frozen=True, tag="ask_claim"):
    """The requester's node has a member's commitment, and asks for the opening and the result. Only that node gets
    them, because a member that is asked later could copy them."""

    first_protocol = CHECK_PROTOCOL
    agreement: Hash


class DrawConfirmers(Value, frozen=True, tag="draw_confirmers"):
    """The requester's node posts the first signed commitment of a job, to have the other operators put into a random
    order. A job has only one such draw."""

    first_protocol = CHECK_PROTOCOL
    network: Hash
    agreement: Hash
    commit: Signed


class ConfirmersDrawn(Value, frozen=True, tag="confirmers_drawn"):
    """Ledger event: `lead` has made this `commitment`. Nobody knew `beacon`, the seed of the order, before that."""

    first_protocol = CHECK_PROTOCOL
    network: Hash
    agreement: Hash
    lead: Node
    commitment: Hash
    beacon: Bytes32
    height: Count
    time_ms: Ms


class ExtendEscrow(Value, frozen=True, tag="extend_escrow"):
    """The requester's node has the escrow cover `places` runs in all, within the job's budget. `asked_ms` distinguishes
    a further attempt from a refused one."""

    first_protocol = CHECK_PROTOCOL
    network: Hash
    agreement: Hash
    places: Annotated[int, msgspec.Meta(ge=1, le=COHORT_MAX)]
    asked_ms: Ms
