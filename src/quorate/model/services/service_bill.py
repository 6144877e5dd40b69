"""The bill of a service, and the messages with which its members agree on it (docs/adr/services.md)."""

from __future__ import annotations

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.services.service import COPIES_MAX, CopyCount
from quorate.model.services.service_reads import ReadLoad
from quorate.model.services.service_slot import SEATS_MAX, Ed25519Signature, SeatSignatures
from quorate.model.units import Count, FuelAmount, Hash, Ms, Node


class ServiceBill(Value, frozen=True, tag="service_bill"):
    """One bill, numbered from 1. `count` (of messages), `fuel` and `minutes` are totals since the first message. The
    members have stored `stored_bytes` until `until_ms`. The `missing` members are not paid. `copies` is the number of
    read-only replicas that the load requires from now on."""

    service: Hash
    number: Count
    until_ms: Ms
    count: Count
    fuel: FuelAmount
    minutes: Count  # the minutes in which a message arrived
    stored_bytes: Count
    missing: Annotated[tuple[Node, ...], msgspec.Meta(max_length=SEATS_MAX + COPIES_MAX)]
    copies: CopyCount


class PostBill(Value, frozen=True, tag="post_bill"):
    """Asks the ledger to pay a bill that enough voting replicas have signed. Anyone may send it."""

    network: Hash
    bill: ServiceBill
    signatures: SeatSignatures


class BillSigned(Value, frozen=True, tag="bill_signed"):
    """A voting replica's signature on a bill, either to propose it or, with `is_answer`, to accept a proposal."""

    bill: ServiceBill
    signature: Ed25519Signature
    is_answer: bool


class MemberTally(Value, frozen=True, tag="member_tally"):
    """A member's report to the voting replicas that it hosts the service, with its message count and read load."""

    service: Hash
    count: Count
    load_per_mille: ReadLoad
