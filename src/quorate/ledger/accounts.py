"""The ledger's rules for free balances, stakes and standing offers.

Each rule takes a transaction in `call`, and returns the new state with the events to log, or raises Refusal. `MOVES`
and `OFFERS` are hourly quotas. An account's `bound_micro` is the stake that is locked for jobs with a higher bond.
"""

from __future__ import annotations

from quorate.crypto.digests import body_digest
from quorate.crypto.wrapping import check_seal_public
from quorate.errors import PeerError
from quorate.ledger.account_history import build_movement, record_movement
from quorate.ledger.ballots import check_signatures
from quorate.ledger.expiry import release_due_funds
from quorate.ledger.penalties.uptime_penalties import describe_uptime
from quorate.ledger.rate_limits import MOVES, OFFERS, consume_quota
from quorate.ledger.reputation import get_score
from quorate.ledger.rule import BlockContext, Done, Incoming
from quorate.ledger.sleepers import note_offer
from quorate.ledger.stakes import list_hosted_services, start_unbonding
from quorate.ledger.state import NO_UPTIME, RETAIN_MS, State, credit_account, replace, with_account, withdraw_offers
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.ledger.treasury import credit_treasury, is_common_treasury
from quorate.model.network_membership import UNINVITED
from quorate.model.offer import Offer
from quorate.model.payments.money import MACHINES_MAX, Earnings, Holdings
from quorate.model.serialization.codec import decode
from quorate.model.transaction import DepositStake, PostOffer, TakeStake, TransferCredits, WithdrawOffer
from quorate.model.units import DAY_MS, HOUR_MS, MicroCredits, NodeId

OFFERS_MAX = 16
"""The most valid offers of one account. An offer is binding until it expires; a newer one does not end it."""
OFFER_TERM_MS_MAX = 30 * DAY_MS


def transfer_credits(state: State, call: Incoming[TransferCredits]) -> Done:
    """Move credits from the signer's free balance to another account, or donate them to the common treasury."""
    amount = call.value.amount_micro
    is_donation = is_common_treasury(state, call.value.to)
    refuse_if(amount == 0, Status.AMOUNT_ZERO)
    refuse_if(call.value.to == call.signer, Status.TO_ITSELF)
    refuse_if(call.value.to not in state.accounts and not is_donation, Status.ACCOUNT_UNKNOWN, call.value.to.hex())
    check_expiry(call.value.expires_ms, call.block)
    refuse_if(state.accounts[call.signer].balance_micro < amount, Status.BALANCE_TOO_LOW)
    state = consume_quota(state, MOVES, call.signer)
    state = record_movement(state, call.signer, build_movement(state, -amount, "sent", other=call.value.to))
    state = record_movement(state, call.value.to, build_movement(state, amount, "received", other=call.signer))
    state = credit_account(state, call.signer, -amount)
    return Done(credit_treasury(state, amount) if is_donation else credit_account(state, call.value.to, amount))


def deposit_stake(state: State, call: Incoming[DepositStake]) -> Done:
    """Move money from the signer's free balance to its stake, which backs all of its agreements together."""
    amount = call.value.amount_micro
    account = state.accounts[call.signer]
    refuse_if(amount == 0, Status.AMOUNT_ZERO)
    check_expiry(call.value.expires_ms, call.block)
    refuse_if(account.balance_micro < amount, Status.BALANCE_TOO_LOW)
    state = consume_quota(state, MOVES, call.signer)
    balance = account.balance_micro - amount
    stake = account.stake_micro + amount
    return Done(with_account(state, call.signer, balance_micro=balance, stake_micro=stake))


def take_stake(state: State, call: Incoming[TakeStake]) -> Done:
    """Start returning part of the signer's stake to its free balance. The money is free after a waiting period.

    The remaining stake must cover the treasury's loan. It must also cover one bond (the network's fixed penalty) while
    the account has a valid offer or hosts a service. Stake that is locked for jobs with a higher bond comes on top of
    the greater of loan and bond.
    """
    amount = call.value.amount_micro
    account = state.accounts[call.signer]
    bond = state.genesis.bond_micro
    remaining = account.stake_micro - amount
    refuse_if(amount == 0, Status.AMOUNT_ZERO)
    check_expiry(call.value.expires_ms, call.block)
    refuse_if(remaining < 0, Status.STAKE_TOO_LOW, f"stake {account.stake_micro}")
    # A newcomer must not turn the stake that the treasury lent it into money that it can spend.
    refuse_if(remaining < account.lent_micro, Status.STAKE_LENT, f"lent {account.lent_micro}")
    bound = account.bound_micro(call.block.time_ms)
    is_bound = bound > 0 and remaining < bound + max(bond, account.lent_micro)
    refuse_if(is_bound, Status.BOND_UNCOVERED, f"{bound} back the bonds of jobs")
    has_valid_offer = any(state.offers[offer].expires_ms > call.block.time_ms for offer in account.offers)
    # An offer is binding, so the bond that backs its jobs must stay until the offer expires or is withdrawn.
    refuse_if(has_valid_offer and remaining < bond, Status.STAKE_IN_USE, f"bond {bond}")
    refuse_if(remaining < bond and bool(list_hosted_services(state, call.signer)), Status.STAKE_IN_USE, f"bond {bond}")
    return Done(start_unbonding(consume_quota(state, MOVES, call.signer), call.signer, amount))


def get_holdings(state: State, key: NodeId, now_ms: int) -> Holdings | None:
    """Return the money of account `key` at the Unix time `now_ms`, or None if there is no such account.

    An idle ledger produces no block when money becomes free, so this releases what is due in a copy of the state.
    """
    later = release_due_funds(state, now_ms) if now_ms // HOUR_MS > state.swept_hour else state
    if is_common_treasury(state, key):
        return _get_treasury_holdings(key, later)
    account = later.accounts.get(key)
    if account is None:
        return None
    return Holdings(
        account=key,
        name=account.name,
        role=account.role,
        operator=account.operator,
        removed=account.removed,
        reputation=get_score(state, key),
        balance_micro=MicroCredits(account.balance_micro),
        stake_micro=MicroCredits(account.stake_micro),
        lent_micro=MicroCredits(min(account.lent_micro, account.stake_micro + account.leaving_micro)),
        channels_micro=MicroCredits(sum(state.channels[channel].held_micro for channel in account.channels)),
        leaving=account.leaving,
        earned_micro=MicroCredits(account.earned_micro),
        uptime=describe_uptime(account.uptime, state.active_hours),
        movements=account.movements,
        machines=_rank_machine_earnings(state, account.operator),
        payout_note_micro=account.payout_order.amount_micro if account.payout_order else MicroCredits(0),
    )


def _get_treasury_holdings(key: NodeId, state: State) -> Holdings:
    """Return the account summary of the jointly governed treasury with the id `key`. It has only a balance."""
    nothing = MicroCredits(0)
    return Holdings(
        account=key,
        name="",
        role="treasury",
        operator="",
        removed=False,
        reputation=0,
        balance_micro=MicroCredits(state.treasury_micro or 0),
        stake_micro=nothing,
        lent_micro=nothing,
        channels_micro=nothing,
        leaving=(),
        earned_micro=nothing,
        uptime=describe_uptime(NO_UPTIME, state.active_hours),
        movements=(),
        machines=(),
    )


def _rank_machine_earnings(state: State, operator: str) -> tuple[Earnings, ...]:
    """Return the earnings of the operator's machines, highest first. Uninvited members get an empty result."""
    if not operator or operator == UNINVITED:
        return ()
    own = (account for account in state.accounts.values() if account.operator == operator)
    ranked = sorted((-account.earned_micro, account.name) for account in own if account.earned_micro or account.offers)
    return tuple(Earnings(name, MicroCredits(-earned)) for earned, name in ranked[:MACHINES_MAX])


def check_expiry(expires_ms: int, block: BlockContext) -> None:
    """Reject a transaction that has expired, or that is valid for longer than `RETAIN_MS`.

    The ledger remembers its responses only for that long. Later it could not recognise a replayed transaction, and
    would move the money twice.
    """
    refuse_if(expires_ms <= block.time_ms, Status.TOO_LATE, f"expired at {expires_ms}")
    refuse_if(expires_ms > block.time_ms + RETAIN_MS, Status.TERM_TOO_LONG, f"{RETAIN_MS} ms")


def post_offer(state: State, call: Incoming[PostOffer]) -> Done:
    """Publish a provider's offer to run jobs, which is binding until it expires. A repeat changes nothing."""
    signed = call.value.offer
    now = call.block.time_ms
    refuse_if(signed.noun != "offer", Status.MALFORMED, signed.noun)
    try:
        offer = decode(signed.body, Offer)
        check_seal_public(offer.seal_key)
    except PeerError as error:
        raise Refusal(Status.MALFORMED, f"offer: {error.field}") from None
    refuse_if(len(offer.capabilities) > state.rules.capabilities_max, Status.MALFORMED, "offer: capabilities")
    refuse_if(bool(offer.answers), Status.MALFORMED, "offer: answers")
    refuse_if(offer.network != state.network, Status.OTHER_NETWORK)
    refuse_if(not call.signer == signed.signer == offer.provider, Status.NOT_AUTHORISED)
    key = body_digest("offer", signed.body)
    if state.accounts[call.signer].answer_by_ms:  # an offer also answers a pending liveness check by the ledger
        state = with_account(state, call.signer, answer_by_ms=0)
    if key in state.offers:
        return Done(state)
    account = state.accounts[call.signer]
    genesis = state.genesis
    gate = state.genesis.reputation_gate
    refuse_if(offer.expires_ms <= now, Status.OFFER_EXPIRED)
    refuse_if(offer.expires_ms > now + OFFER_TERM_MS_MAX, Status.TERM_TOO_LONG, f"{OFFER_TERM_MS_MAX} ms")
    is_too_old = state.rules.offers_name_protocol and offer.protocol < state.protocol
    refuse_if(is_too_old, Status.PROTOCOL_TOO_OLD, f"protocol {state.protocol} is in force")
    refuse_if(offer.issued_ms <= account.withdrawn_ms, Status.OFFER_WITHDRAWN, f"issued by {account.withdrawn_ms}")
    refuse_if(not account.operator, Status.NOT_ADMITTED)
    # Stake that is locked for higher bonds cannot also back the ordinary bond of jobs that this offer may win.
    unbound = account.stake_micro - account.bound_micro(now)
    refuse_if(unbound < genesis.bond_micro, Status.STAKE_TOO_LOW, f"bond {genesis.bond_micro}")
    refuse_if(get_score(state, call.signer) < gate, Status.REPUTATION_TOO_LOW, f"gate {gate}")
    live = tuple(other for other in account.offers if state.offers[other].expires_ms > now)
    refuse_if(len(live) >= OFFERS_MAX, Status.TOO_MANY_OFFERS, str(OFFERS_MAX))
    check_signatures((signed,), call.verify)
    state = with_account(consume_quota(state, OFFERS, call.signer), call.signer, offers=(*live, key))
    return Done(note_offer(replace(state, offers=state.offers.put(key, offer)), offer))


def withdraw_offer(state: State, call: Incoming[WithdrawOffer]) -> Done:
    """Withdraw the signer's offers that were issued up to the given time, including those that are still in transit.

    Nothing changes if the account cannot have offers, or has already withdrawn up to that time.
    """
    account = state.accounts[call.signer]
    issued_ms = call.value.issued_ms
    if not account.operator or issued_ms <= account.withdrawn_ms:
        return Done(state)
    return Done(withdraw_offers(consume_quota(state, OFFERS, call.signer), call.signer, issued_ms))
