"""The holdings and movements of an account, and the order that moves its money."""

from __future__ import annotations

from typing import Annotated, TypeAlias

import msgspec

from quorate.model.protocols import Since
from quorate.model.serialization.codec import Part, Value
from quorate.model.signing.identity import KeyBundle
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Signed
from quorate.model.transaction import DepositStake, TakeStake, TransferCredits
from quorate.model.units import (
    AMOUNT_MAX,
    DIGEST_BYTES,
    Bytes32,
    Count,
    Hash,
    Micro,
    MicroCredits,
    Ms,
    Node,
    Small,
    Word,
)

Move: TypeAlias = TransferCredits | DepositStake | TakeStake
MOVEMENTS_MAX = 10
MACHINES_MAX = 64
LEAVING_MAX = 1_024
"""More than the hours of the longest delay. Stake that comes back in the same hour is one entry."""


class LeavingStake(Part, frozen=True):
    """Stake that is on its way back. It can be slashed until `due_ms`, and is free from then on."""

    amount_micro: Micro
    due_ms: Ms


class Movement(Part, frozen=True):
    """Money that came to an account or left it, from its balance or its stake. `why` is a word of
    `WHY`. `job` and `other`, the account on the other side, may be empty. `count` is the size of
    a jury, or a number of hours or notes."""

    amount_micro: Annotated[int, msgspec.Meta(ge=-AMOUNT_MAX, le=AMOUNT_MAX)]
    why: Word
    job: Annotated[bytes, msgspec.Meta(max_length=DIGEST_BYTES)]
    other: Annotated[bytes, msgspec.Meta(max_length=DIGEST_BYTES)]
    count: Count
    time_ms: Ms


WHY = {
    "price": "paid by {other}",
    "attempt": "attempt fee, paid by {other}",
    "job": "paid to its members",
    "deposit": "deposit to contract {other}",
    "transfer": "paid by contract {other}",
    "channel": "through a channel with {other}",
    "sent": "sent to {other}",
    "received": "sent by {other}",
    "bond": "from the bond of {other}",
    "refuted": "a jury of {count} refuted your result",
    "bond fee": "for the stake that backs the bond of a job",
    "cleared": "an appeal has given you the bond of a job back",
    "false proof": "your proof was invalid",
    "proof check": "for the ledger's check of your invalid proof",
    "false report": "for the ledger's check of a valid proof that you reported",
    "ledger fee": "the fee for a result or proof that had to go through the ledger",
    "lost deposit": "for a forced round, result or proof that the requester did not have to pay for",
    "withheld": "you did not reveal the result that you had committed to",
    "equivocated": "you signed two statements that contradict each other",
    "absent": "you missed {count} hour(s) more than you promised",
    "storage": "for storing a contract",
    "ticket": "for a ticket",
    "note": "for a note, with its fee",
    "shielded": "earnings paid into {count} note(s), with their fees",
    "from a note": "from a note",
    "fee": "network fee",
    "pledge": "pledged for a jury; it comes back only if the result is refuted",
    "pledge back": "your pledge, because a jury refuted the result",
    "service": "paid into service {other}",
    "service back": "what was left in service {other}",
    "hosting": "for keeping service {other}",
    "reward": "your share of the network fee",
}
"""The reasons for a movement, and how to say each."""


class Uptime(Part, frozen=True):
    """What a provider has promised. Of the `hours` with a block since then, it has missed `missed_hours`."""

    promised_per_mille: Count
    hours: Count
    missed_hours: Count


class Earnings(Part, frozen=True):
    """What the machine with this `name` has earned in all."""

    name: Word
    earned_micro: Micro


class Holdings(Part, frozen=True):
    """The money of one account. `balance_micro` is free. `lent_micro` of the stake belong to the treasury. `leaving`
    comes in addition to `stake_micro`, the earliest first. `channels_micro` is what its channels still hold.
    `reputation` is the score of its operator. `movements` has the newest first. `machines` are the providers of its
    operator that have earned most. Its earnings go into notes of `payout_note_micro`, unless that is 0."""

    account: Node
    name: Word
    role: Word
    operator: Word
    removed: bool
    reputation: Count
    balance_micro: Micro
    stake_micro: Micro
    lent_micro: Micro
    channels_micro: Micro
    leaving: Annotated[tuple[LeavingStake, ...], msgspec.Meta(max_length=LEAVING_MAX)]
    earned_micro: Micro
    uptime: Uptime
    movements: Annotated[tuple[Movement, ...], msgspec.Meta(max_length=MOVEMENTS_MAX)]
    machines: Annotated[tuple[Earnings, ...], msgspec.Meta(max_length=MACHINES_MAX)]
    payout_note_micro: Annotated[Micro, Since(12)] = MicroCredits(0)


class AskAccount(Value, frozen=True, tag="ask_account"):
    """A node asks the ledger for the money of an account. The answer repeats `nonce`. `after` is a
    transaction of this account: a validator that has not applied it yet stays silent."""

    network: Hash
    account: Node
    after: Hash | None
    nonce: Bytes32


class AccountNews(Value, frozen=True, tag="account_news"):
    """The ledger's answer. `holdings` is missing if there is no such account."""

    network: Hash
    nonce: Bytes32
    holdings: Holdings | None


class MoneyOrder(Value, frozen=True, tag="money_order"):
    """A signed `transfer`, `deposit`, `take_stake`, `open_channel`, `buy_ticket`, `add_note` or `shield_payouts`, with
    the stamp and keys of its signer."""

    transaction: Signed
    stamp: Stamp
    bundle: KeyBundle


class LeavingView(msgspec.Struct, frozen=True):
    """Stake that can be slashed until `due_ms`, and is free from then on."""

    amount_micro: int
    due_ms: int


class MovementView(msgspec.Struct, frozen=True):
    """Money that came or went. `why` is one word, and `line` says it for people. `job` and `other`, the account on the
    other side, may be empty."""

    amount_micro: int
    why: str
    line: str
    job: str
    other: str
    time_ms: int


class AccountView(msgspec.Struct, frozen=True):
    """The money of an account. `balance_micro` is free. `lent_micro` of the stake belong to the treasury. `leaving`
    comes in addition to `stake_micro`. `channels_micro` is what its channels still hold. `reputation` is the score of
    its operator, of 10,000. `movements` has the newest first. `machines` says what the providers of its operator have
    earned. Its earnings go into notes of `payout_note_micro`, unless that is 0."""

    account: str
    name: str
    role: str
    operator: str
    removed: bool
    reputation: Small
    balance_micro: int
    stake_micro: int
    lent_micro: int
    channels_micro: int
    leaving: tuple[LeavingView, ...]
    earned_micro: int
    uptime: Uptime
    movements: tuple[MovementView, ...]
    machines: tuple[Earnings, ...]
    payout_note_micro: int = 0
