"""Anonymous tickets: an account buys one that is blindly signed, and a new identity redeems it
(docs/adr/privacy.md)."""

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.units import DAY_MS, KIB, MIB, Bytes32, Count, Hash, Micro, Ms, Node
from quorate.model.validators import Handovers

EPOCH_MS = 7 * DAY_MS
"""A key signs tickets during one epoch. They can be redeemed until the end of the next epoch."""
AMOUNTS_MICRO = (1_000_000, 10_000_000, 100_000_000)
"""There are few amounts, because each amount has its own anonymity set."""
MODULUS_BYTES = 256
PUZZLE_BITS_MAX = 28
ANONYMOUS = "anonymous"
"""The role of an account that was opened with a ticket or a note."""

RsaNumber = Annotated[bytes, msgspec.Meta(min_length=MODULUS_BYTES, max_length=MODULUS_BYTES)]
PuzzleBits = Annotated[int, msgspec.Meta(ge=0, le=PUZZLE_BITS_MAX)]
_OF_ONE_ISSUER = msgspec.Meta(max_length=2 * len(AMOUNTS_MICRO))


def valid_until_ms(epoch: int) -> int:
    return (epoch + 2) * EPOCH_MS


class TicketKey(Value, frozen=True, tag="ticket_key"):
    """The RSA key with which a requester's node signs its tickets of one epoch and amount. The node posts it, and the
    ledger accepts only one such key. `sealed_prime` is encrypted for that node, so that it can recover the private key
    if it loses its store. The digest of this value is the key's id."""

    network: Hash
    issuer: Node
    epoch: Count
    amount_micro: Micro
    modulus: RsaNumber
    sealed_prime: Annotated[bytes, msgspec.Meta(max_length=MODULUS_BYTES)]


class BuyTicket(Value, frozen=True, tag="buy_ticket"):
    """Transaction: pays the amount of `key` for a signature of `blinded`. It expires like a transfer. If the issuer
    never signs, the money is refunded when the key expires."""

    network: Hash
    key: Hash
    epoch: Count
    blinded: RsaNumber
    expires_ms: Ms


class SignTicket(Value, frozen=True, tag="sign_ticket"):
    """The issuer's blind signature for `buyer`'s `buy_ticket` with the digest `purchase`. The ledger verifies it."""

    network: Hash
    buyer: Node
    purchase: Hash
    blind_signature: RsaNumber


class RedeemTicket(Value, frozen=True, tag="redeem_ticket"):
    """Transaction: pays the amount of `key` to the signer. `signature` covers `prefix`, the key and the signer's id, so
    nobody else can use the ticket. `nonce` distinguishes a second redemption from a copy of the first."""

    network: Hash
    key: Hash
    epoch: Count
    prefix: Bytes32
    signature: RsaNumber
    nonce: Bytes32


class TicketsSold(Value, frozen=True, tag="tickets_sold"):
    """Ledger event for each new key and each signed ticket: `sold` tickets have been sold under `key`, to `buyers`
    different accounts. Accounts that have redeemed a ticket do not count as buyers."""

    key: TicketKey
    sold: Count
    buyers: Count


class AskTickets(Value, frozen=True, tag="ask_tickets"):
    """A node's request to the ledger for its own valid ticket keys. The response repeats `nonce`. `after` is a
    transaction of this node: a validator that has not applied it yet does not respond."""

    network: Hash
    after: Hash | None
    nonce: Bytes32


class TicketNews(Value, frozen=True, tag="ticket_news"):
    """The response to `AskTickets`: the newest event of each key. Their proofs arrive as `Proven`."""

    network: Hash
    nonce: Bytes32
    sales: Annotated[tuple[TicketsSold, ...], _OF_ONE_ISSUER]


class TicketSales(Value, frozen=True, tag="ticket_sales"):
    """The valid ticket keys of a node, each as its newest `tickets_sold` event with the proof. `puzzle_bits` is the
    difficulty of the proof of work that a redemption requires."""

    size_max = 32 * MIB
    issuer: Node
    puzzle_bits: PuzzleBits
    events: Annotated[tuple[Proven, ...], _OF_ONE_ISSUER]
    handovers: Handovers
    stamps: Annotated[tuple[Stamp, ...], msgspec.Meta(max_length=1_024)]


class Redemption(Value, frozen=True, tag="redemption"):
    """A new identity's `register` and `redeem_ticket` transactions, under one batch signature, with a proof of work."""

    size_max = 128 * KIB
    registration: Signed
    ticket: Signed
    stamp: Stamp
    bundle: KeyBundle
    solution: Count  # of the proof of work


class TicketAmount(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The amount of a ticket."""

    amount_micro: Count


class TicketTerms(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Whether a node `sells` tickets; tickets already sold stay valid. Its proof of work takes about 2^`puzzle_bits`
    tries. With `takes_notes`, it accepts anyone who pays with a note."""

    sells: bool = True
    puzzle_bits: PuzzleBits = 12
    takes_notes: bool = False
