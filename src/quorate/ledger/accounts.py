"""The registry, free balances, stakes and standing offers."""

from __future__ import annotations

from quorate.crypto.digests import body_digest
from quorate.crypto.signing import check_bundle, node_id
from quorate.crypto.wrapping import check_seal_public
from quorate.errors import PeerError
from quorate.ledger.ballots import check_signatures
from quorate.ledger.call import Done, Incoming
from quorate.ledger.quotas import MOVES, OFFERS, REGISTRATIONS, used
from quorate.ledger.state import RETAIN_MS, Account, State, credited, key_parts, replace, with_account, withdrawn
from quorate.ledger.status import Refusal, Status, refuse_if
from quorate.model.codec import decode
from quorate.model.contract import ID_BYTES
from quorate.model.ledger_events import Registered
from quorate.model.offer import Offer
from quorate.model.transaction import DepositStake, PostOffer, Register, TransferCredits, WithdrawOffer
from quorate.model.units import DAY_MS, Millis

ROLES = ("provider", "requester", "node")
OFFERS_MAX = 16
"""The most valid offers of one account. An offer is binding until it expires; a newer one does not end it."""
OFFER_TERM_MS_MAX = 30 * DAY_MS


def register(state: State, call: Incoming[Register]) -> Done:
    """Adds an account with an empty balance. Each component key belongs to one account only (R9). If a key of the
    ledger registers the account, it also names its operator. An account that registers itself has no operator."""
    bundle, operator = call.value.bundle, call.value.operator
    account, admitted = node_id(bundle), call.signer in state.sequencers
    refuse_if(call.signer != account and not admitted, Status.BUNDLE_MISMATCH)
    refuse_if(bool(operator) and not admitted, Status.OPERATOR_SELF_NAMED)
    refuse_if(bundle.suite not in state.genesis.suites, Status.SUITE_REFUSED, str(bundle.suite))
    try:
        check_bundle(bundle)
    except PeerError as fault:
        raise Refusal(Status.WEAK_KEY, fault.field) from None
    refuse_if(call.value.role not in ROLES, Status.ROLE_UNKNOWN, call.value.role)
    refuse_if(account in state.accounts, Status.ALREADY_REGISTERED)
    parts = key_parts(bundle)
    refuse_if(any(part in state.components for part in parts), Status.KEY_SHARED)
    refuse_if(account[:ID_BYTES] in state.ids, Status.ID_TAKEN)
    if not admitted:
        state = used(state, REGISTRATIONS, state.network)
    components = state.components
    for part in parts:
        components = components.put(part, account)
    accounts = state.accounts.put(account, Account(bundle, call.value.role, operator, 0, 0))
    event = Registered(
        network=state.network,
        account=account,
        role=call.value.role,
        operator=operator,
        height=call.block.height,
        time_ms=Millis(call.block.time_ms),
    )
    ids = state.ids.put(account[:ID_BYTES], account)
    return Done(replace(state, accounts=accounts, components=components, ids=ids), (event,))


def transfer(state: State, call: Incoming[TransferCredits]) -> Done:
    amount = call.value.amount_micro
    refuse_if(amount == 0, Status.AMOUNT_ZERO)
    refuse_if(call.value.to == call.signer, Status.TO_ITSELF)
    refuse_if(call.value.to not in state.accounts, Status.ACCOUNT_UNKNOWN, call.value.to.hex())
    _refuse_out_of_term(call)
    refuse_if(state.accounts[call.signer].balance_micro < amount, Status.BALANCE_TOO_LOW)
    state = used(state, MOVES, call.signer)
    return Done(credited(credited(state, call.signer, -amount), call.value.to, amount))


def deposit(state: State, call: Incoming[DepositStake]) -> Done:
    """Moves money from the free balance to the stake. The stake backs all agreements of the account together. It cannot
    be taken back yet."""
    amount, account = call.value.amount_micro, state.accounts[call.signer]
    refuse_if(amount == 0, Status.AMOUNT_ZERO)
    _refuse_out_of_term(call)
    refuse_if(account.balance_micro < amount, Status.BALANCE_TOO_LOW)
    state = used(state, MOVES, call.signer)
    balance, stake = account.balance_micro - amount, account.stake_micro + amount
    return Done(with_account(state, call.signer, balance_micro=balance, stake_micro=stake))


def _refuse_out_of_term(call: Incoming[TransferCredits] | Incoming[DepositStake]) -> None:
    """Refuses a transaction that is valid for too long. The ledger keeps answers only for `RETAIN_MS`. After that, it
    could not tell that such a transaction was applied before."""
    expires, now = call.value.expires_ms, call.block.time_ms
    refuse_if(expires <= now, Status.TOO_LATE, f"expired at {expires}")
    refuse_if(expires > now + RETAIN_MS, Status.TERM_TOO_LONG, f"{RETAIN_MS} ms")


def post_offer(state: State, call: Incoming[PostOffer]) -> Done:
    """Adds an offer, which is valid until it expires. Posting it again changes nothing."""
    signed, now = call.value.offer, call.block.time_ms
    refuse_if(signed.noun != "offer", Status.MALFORMED, signed.noun)
    try:
        offer = decode(signed.body, Offer)
        check_seal_public(offer.seal_key)
    except PeerError as fault:
        raise Refusal(Status.MALFORMED, f"offer: {fault.field}") from None
    refuse_if(offer.network != state.network, Status.OTHER_NETWORK)
    refuse_if(not call.signer == signed.signer == offer.provider, Status.NOT_AUTHORISED)
    key = body_digest("offer", signed.body)
    if state.accounts[call.signer].answer_by_ms:  # who posts an offer is there, even if it missed a roll call
        state = with_account(state, call.signer, answer_by_ms=0)
    if key in state.offers:
        return Done(state)
    account, genesis = state.accounts[call.signer], state.genesis
    refuse_if(offer.expires_ms <= now, Status.OFFER_EXPIRED)
    refuse_if(offer.expires_ms > now + OFFER_TERM_MS_MAX, Status.TERM_TOO_LONG, f"{OFFER_TERM_MS_MAX} ms")
    refuse_if(offer.issued_ms <= account.withdrawn_ms, Status.OFFER_WITHDRAWN, f"issued by {account.withdrawn_ms}")
    refuse_if(not account.operator, Status.NOT_ADMITTED)
    refuse_if(account.stake_micro < genesis.bond_micro, Status.STAKE_TOO_LOW, f"bond {genesis.bond_micro}")
    refuse_if(account.score < genesis.reputation_gate, Status.REPUTATION_TOO_LOW, f"gate {genesis.reputation_gate}")
    live = tuple(other for other in account.offers if state.offers[other].expires_ms > now)
    refuse_if(len(live) >= OFFERS_MAX, Status.TOO_MANY_OFFERS, str(OFFERS_MAX))
    check_signatures((signed,), call.verify)
    state = with_account(used(state, OFFERS, call.signer), call.signer, offers=(*live, key))
    return Done(replace(state, offers=state.offers.put(key, offer)))


def withdraw_offer(state: State, call: Incoming[WithdrawOffer]) -> Done:
    """Withdraws offers, and those that are still on their way too. Nothing changes if the account cannot have any, or
    if that time is withdrawn already."""
    account, issued_ms = state.accounts[call.signer], call.value.issued_ms
    if not account.operator or issued_ms <= account.withdrawn_ms:
        return Done(state)
    return Done(withdrawn(used(state, OFFERS, call.signer), call.signer, issued_ms))
