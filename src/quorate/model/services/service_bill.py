"""The bill of a service, and the messages with which its members make it (docs/adr/services.md)."""

from __future__ import annotations

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.services.service import COPIES_MAX, CopyCount
from quorate.model.services.service_reads import ReadLoad
from quorate.model.services.service_slot import SEATS_MAX, Ed25519Signature, SeatSignatures
from quorate.model.units import Count, FuelAmount, Hash, Ms, Node


class ServiceBill(Value, frozen=True, tag="service_bill"):
    """The first bill has the `number` 1. `count`, `fuel` and `minutes` are those of a head: sums since the first
    message. The members have kept `stored_bytes` until `until_ms`. Who was `missing` gets nothing. The load asks for
    so many `copies` from now on."""

    service: Hash
    number: Count
    until_ms: Ms
    count: Count
    fuel: FuelAmount
    minutes: Count
    stored_bytes: Count
    missing: Annotated[tuple[Node, ...], msgspec.Meta(max_length=SEATS_MAX + COPIES_MAX)]
    copies: CopyCount


class PostBill(Value, frozen=True, tag="post_bill"):
    """Asks the ledger to pay a bill that enough seats have signed. Anybody may bring it."""

    network: Hash
    bill: ServiceBill
    signatures: SeatSignatures


class BillSigned(Value, frozen=True, tag="bill_signed"):
    """A seat proposes a bill to the others, or answers a proposal, with its own signature."""

    bill: ServiceBill
    signature: Ed25519Signature
    is_answer: bool


class MemberTally(Value, frozen=True, tag="member_tally"):
    """A member tells the seats that it keeps the service, has `count` messages, and is so busy with reads."""

    service: Hash
    count: Count
    load_per_mille: ReadLoad
