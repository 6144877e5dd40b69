"""The holdings of an account, the history of its money movements, and the request that moves money."""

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
MOVEMENTS_MAX = 10  # entries in `Holdings.movements`
MACHINES_MAX = 64  # entries in `Holdings.machines`
LEAVING_MAX = 1_024
"""Withdrawals due in the same hour share one entry, and the longest delay has fewer hours than this."""


class LeavingStake(Part, frozen=True):
    """Stake that is being withdrawn. It can be slashed until `due_ms`, and is free from then on."""

    amount_micro: Micro
    due_ms: Ms


class Movement(Part, frozen=True):
    """Money that entered or left an account's balance or stake. `why` is a key of `WHY`. `job` and `other`, the
    counterparty, may be empty. `count` is the size of a jury, or a number of hours or notes."""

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
"""The reasons for a movement, each with the text that is shown for it."""


class Uptime(Part, frozen=True):
    """A provider's promised uptime. It has missed `missed_hours` of the `hours` with a block since its promise."""

    promised_per_mille: Count
    hours: Count
    missed_hours: Count


class Earnings(Part, frozen=True):
    """The total earnings of the machine with this `name`."""

    name: Word
    earned_micro: Micro


class Holdings(Part, frozen=True):
    """The money of one account. `balance_micro` is free. `lent_micro` of the stake belongs to the treasury. `leaving`
    lists withdrawals, earliest first, and is not part of `stake_micro`. `channels_micro` is the money in its channels.
    `reputation` is its operator's score. `movements` has the newest first. `machines` are its operator's providers with
    the highest earnings. If `payout_note_micro` is not 0, earnings are paid as notes of that amount."""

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
    """A request for an account's holdings. The response repeats `nonce`. `after` is a transaction of this account: a
    validator that has not applied it yet does not respond."""

    network: Hash
    account: Node
    after: Hash | None
    nonce: Bytes32


class AccountNews(Value, frozen=True, tag="account_news"):
    """The response to `AskAccount`. `holdings` is None if there is no such account."""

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
    """Stake that is being withdrawn. It can be slashed until `due_ms`, and is free from then on."""

    amount_micro: int
    due_ms: int


class MovementView(msgspec.Struct, frozen=True):
    """Money that entered or left an account. `why` is a short code, and `line` is a readable description. `job` and
    `other`, the counterparty, may be empty."""

    amount_micro: int
    why: str
    line: str
    job: str
    other: str
    time_ms: int


class AccountView(msgspec.Struct, frozen=True):
    """The money of an account. `balance_micro` is free. `lent_micro` of the stake belongs to the treasury. `leaving`
    lists withdrawals, which are not part of `stake_micro`. `channels_micro` is the money in its channels. `reputation`
    is its operator's score, out of 10,000. `movements` has the newest first. `machines` has the earnings of its
    operator's providers. If `payout_note_micro` is not 0, earnings are paid as notes of that amount."""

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
