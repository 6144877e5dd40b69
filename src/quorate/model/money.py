"""What an account has, as the ledger tells it, and the order that moves it."""

from __future__ import annotations

from typing import Annotated, TypeAlias

import msgspec

from quorate.model.codec import Part, Value
from quorate.model.evidence import Signed
from quorate.model.identity import KeyBundle
from quorate.model.signature import Stamp
from quorate.model.transaction import DepositStake, TakeStake, TransferCredits
from quorate.model.units import Bytes32, Count, Hash, Micro, Ms, Node, Small, Word

Move: TypeAlias = TransferCredits | DepositStake | TakeStake
LEAVING_MAX = 1_024
"""More than the hours of the longest delay. Stake that comes back in the same hour is one entry."""


class LeavingStake(Part, frozen=True):
    """Stake that is on its way back. It can be slashed until `due_ms`, and is free from then on."""

    amount_micro: Micro
    due_ms: Ms


class Holdings(Part, frozen=True):
    """The money of one account. `balance_micro` is free. `lent_micro` of the stake belong to the treasury. `leaving`
    comes in addition to `stake_micro`, the earliest first. `channels_micro` is what its channels still hold."""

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
    """A signed `transfer`, `deposit`, `take_stake`, `open_channel` or `buy_ticket`, with the stamp and keys of its
    signer."""

    transaction: Signed
    stamp: Stamp
    bundle: KeyBundle


class LeavingView(msgspec.Struct, frozen=True):
    """Stake that can be slashed until `due_ms`, and is free from then on."""

    amount_micro: int
    due_ms: int


class AccountView(msgspec.Struct, frozen=True):
    """The money of an account. `balance_micro` is free. `lent_micro` of the stake belong to the treasury. `leaving`
    comes in addition to `stake_micro`. `channels_micro` is what its channels still hold. `reputation` is of 10,000."""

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
