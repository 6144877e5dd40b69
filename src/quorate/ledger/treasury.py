"""The treasury: the money from which newcomers get their first stake and credits (docs/adr/networks.md).

It is the balance of an account in the genesis, until the founder names other governors. From then on it is *common*: no
single key holds it, and the governors control it jointly.
"""

from __future__ import annotations

from quorate.ledger.state import State, credit_account, replace
from quorate.ledger.status_codes import Status, refuse_if
from quorate.model.networks.governance import TREASURY
from quorate.model.units import NodeId


def is_common_treasury(state: State, key: NodeId) -> bool:
    """Return whether `key` is the treasury's id and the governors control the treasury jointly."""
    return key == TREASURY and state.treasury_micro is not None


def credit_treasury(state: State, amount_micro: int) -> State:
    """Add `amount_micro` to the treasury, whether it is an account's balance or common."""
    if state.treasury_micro is None:
        return credit_account(state, state.genesis.joining.treasury, amount_micro)
    return replace(state, treasury_micro=state.treasury_micro + amount_micro)


def debit_treasury(state: State, amount_micro: int) -> State:
    """Take `amount_micro` from the treasury. Raise Refusal if it has less."""
    balance = _get_balance_micro(state)
    refuse_if(balance < amount_micro, Status.TREASURY_EMPTY, f"it has {balance} micro-credits of {amount_micro}")
    return credit_treasury(state, -amount_micro)


def make_treasury_common(state: State) -> State:
    """Move the treasury's balance out of its account, so that only the governors together can spend it."""
    balance = _get_balance_micro(state)
    return replace(debit_treasury(state, balance), treasury_micro=balance)


def _get_balance_micro(state: State) -> int:
    """Return the treasury's balance, whether it is an account's balance or common."""
    if state.treasury_micro is None:
        return state.accounts[state.genesis.joining.treasury].balance_micro
    return state.treasury_micro
