"""Tickets pay without a name: an account buys one blindly, and a fresh identity redeems it (docs/adr/privacy.md)."""

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.units import DAY_MS, KIB, MIB, Bytes32, Count, Hash, Micro, Ms, Node
from quorate.model.validators import Handovers

EPOCH_MS = 7 * DAY_MS
"""A key sells tickets in one epoch. They can be redeemed until the end of the next."""
AMOUNTS_MICRO = (1_000_000, 10_000_000, 100_000_000)
"""There are few, because each amount has a crowd of its own."""
MODULUS_BYTES = 256
PUZZLE_BITS_MAX = 28
ANONYMOUS = "anonymous"
"""The role of an account that began with a ticket or a note."""

RsaNumber = Annotated[bytes, msgspec.Meta(min_length=MODULUS_BYTES, max_length=MODULUS_BYTES)]
PuzzleBits = Annotated[int, msgspec.Meta(ge=0, le=PUZZLE_BITS_MAX)]
_OF_ONE_ISSUER = msgspec.Meta(max_length=2 * len(AMOUNTS_MICRO))


def valid_until_ms(epoch: int) -> int:
    return (epoch + 2) * EPOCH_MS


class TicketKey(Value, frozen=True, tag="ticket_key"):
    """The RSA key with which a requester's node signs its tickets of one epoch and amount. The node posts it, and the
    ledger takes only one. `sealed_prime` is for that node alone, which so keeps the key through any loss of its store.
    The digest of this value names the key."""

    network: Hash
    issuer: Node
    epoch: Count
    amount_micro: Micro
    modulus: RsaNumber
    sealed_prime: Annotated[bytes, msgspec.Meta(max_length=MODULUS_BYTES)]


class BuyTicket(Value, frozen=True, tag="buy_ticket"):
    """Pays the amount of `key` for a signature of `blinded`. It expires like a transfer. The money comes back with the
    end of the key if the issuer has not signed."""

    network: Hash
    key: Hash
    epoch: Count
    blinded: RsaNumber
    expires_ms: Ms


class SignTicket(Value, frozen=True, tag="sign_ticket"):
    """The issuer's answer to the `buy_ticket` of `buyer` with the digest `purchase`. The ledger checks it."""

    network: Hash
    buyer: Node
    purchase: Hash
    blind_signature: RsaNumber


class RedeemTicket(Value, frozen=True, tag="redeem_ticket"):
    """Pays the amount of `key` to the signer. `signature` covers `prefix`, the key and the signer's own id, so the
    ticket is worth nothing to anybody else. `nonce` tells a second redemption from a copy of the first."""

    network: Hash
    key: Hash
    epoch: Count
    prefix: Bytes32
    signature: RsaNumber
    nonce: Bytes32


class TicketsSold(Value, frozen=True, tag="tickets_sold"):
    """An event for each new key and each signed ticket. So many tickets were `sold` under `key`, to so many `buyers`.
    Accounts that have redeemed a ticket do not count as buyers."""

    key: TicketKey
    sold: Count
    buyers: Count


class AskTickets(Value, frozen=True, tag="ask_tickets"):
    """A node asks the ledger for its own valid keys. The answer repeats `nonce`. `after` is a transaction of
    this node: a validator that has not applied it yet stays silent."""

    network: Hash
    after: Hash | None
    nonce: Bytes32


class TicketNews(Value, frozen=True, tag="ticket_news"):
    """The newest event of each key. Their proofs arrive as `Proven`."""

    network: Hash
    nonce: Bytes32
    sales: Annotated[tuple[TicketsSold, ...], _OF_ONE_ISSUER]


class TicketSales(Value, frozen=True, tag="ticket_sales"):
    """The valid keys of a node, each as its newest `tickets_sold` with all that proves it. `puzzle_bits` is the
    difficulty of the puzzle for a redemption."""

    size_max = 32 * MIB
    issuer: Node
    puzzle_bits: PuzzleBits
    events: Annotated[tuple[Proven, ...], _OF_ONE_ISSUER]
    handovers: Handovers
    stamps: Annotated[tuple[Stamp, ...], msgspec.Meta(max_length=1_024)]


class Redemption(Value, frozen=True, tag="redemption"):
    """A fresh identity brings its `register` and its `redeem_ticket` under one stamp, and the solution of its
    puzzle."""

    size_max = 128 * KIB
    registration: Signed
    ticket: Signed
    stamp: Stamp
    bundle: KeyBundle
    solution: Count


class TicketAmount(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The amount of a ticket."""

    amount_micro: Count


class TicketTerms(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Whether a node `sells` tickets, and the difficulty of its puzzle: one of 2^bits tries solves it. Tickets that it
    has sold stay good. If it `takes_notes`, it lets in everybody who pays with a note."""

    sells: bool = True
    puzzle_bits: PuzzleBits = 12
    takes_notes: bool = False
