"""The rules by which governors propose and approve decisions (docs/adr/networks.md).

A removal, an appointment or a payment takes effect with its last approval. An invitation, an upgrade or a handover is
only a permission, which `Register`, `Upgrade` or `RetireSequencer` uses later. Its approvals are counted at that time,
so those of former governors no longer count.

Each rule takes a transaction in `call`, and returns the new state with the events to log, or raises Refusal.
"""

from __future__ import annotations

from typing import Any

from msgspec.structs import astuple, replace

from quorate.ledger.account_history import build_movement, record_movement
from quorate.ledger.accounts import check_expiry
from quorate.ledger.membership.member_changes import list_open_proposals, set_governors, update_proposal
from quorate.ledger.membership.registry import end_membership, require_removable
from quorate.ledger.rate_limits import APPROVALS, ENDPOINT_CHANGES, Quota, consume_quota
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.state import State, credit_account
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.ledger.treasury import debit_treasury, make_treasury_common
from quorate.model.network_membership import UNINVITED, is_name
from quorate.model.networks.governance import (
    FOUNDER,
    PROPOSAL_MS,
    TREASURY,
    Appointment,
    Approve,
    Governor,
    Governors,
    InvitationTerms,
    Motion,
    NameDesk,
    Proposal,
    Propose,
    TreasuryPayment,
)
from quorate.model.units import DAY_MS, Millis, NodeId

PROPOSALS_MAX = 64
"""The most open proposals of one governor."""
INVITATION_MS_MAX = 367 * DAY_MS
MACHINE_ROLES = frozenset({"provider", "node", "validator"})


def propose_motion(state: State, call: Incoming[Propose]) -> Done:
    """Open a governor's proposal with the signer's approval, or approve an identical open one.

    Identical proposals for payments stay separate.
    """
    motion = call.value.motion
    proposals = list_open_proposals(state)
    refuse_if(sum(part is not None for part in astuple(motion)) != 1, Status.MALFORMED, "exactly one motion")
    state = _authorise_governor(state, call, APPROVALS)
    same = next((other for other in proposals if other.motion == motion and motion.pay is None), None)
    if same is not None:
        return _add_approval(state, call, same)
    if motion.invite:
        _check_invitation(state, motion.invite, call.signer)
    refuse_if(motion.upgrade is not None and motion.upgrade <= state.protocol, Status.TOO_LATE, "it is in force")
    if motion.hand_over:
        refuse_if(state.has_validators, Status.TOO_LATE, "validators order this ledger")
        refuse_if(motion.hand_over not in state.sequencers, Status.MALFORMED, "hand_over")
    _enact_motion(state, call, motion)  # a dry run, so that an invalid motion is refused before anyone approves it
    own = sum(other.proposer == call.signer for other in proposals)
    refuse_if(own >= PROPOSALS_MAX, Status.QUOTA_USED, f"{PROPOSALS_MAX} open proposals; withdraw one")
    until_ms = motion.invite.expires_ms if motion.invite else Millis(state.time_ms + PROPOSAL_MS)
    return _add_approval(
        state,
        call,
        Proposal(
            number=len(state.changes) + 1, proposer=call.signer, motion=motion, approvers=(), used=0, until_ms=until_ms
        ),
    )


def approve_proposal(state: State, call: Incoming[Approve]) -> Done:
    """Add or withdraw a governor's approval of a proposal.

    An invitation ends if its sponsor withdraws. Any other proposal stays open while others approve it.
    """
    proposal = next((other for other in list_open_proposals(state) if other.number == call.value.proposal), None)
    takes_back = call.value.withdraws and proposal is not None and call.signer in proposal.approvers
    # Withdrawing an approval is free, because the approval has already used the quota.
    state = _authorise_governor(state, call, None if takes_back else APPROVALS)
    if proposal is None:
        raise Refusal(Status.UNKNOWN_PROPOSAL, str(call.value.proposal))
    if not call.value.withdraws:
        return _add_approval(state, call, proposal)
    ends = proposal.motion.invite is not None and proposal.proposer == call.signer
    left = () if ends else tuple(other for other in state.governors.approving(proposal) if other != call.signer)
    return update_proposal(Done(state), call, replace(proposal, approvers=left))


def set_admission_endpoint(state: State, call: Incoming[NameDesk]) -> Done:
    """Publish the address and certificate at which the signing governor admits machines to the network."""
    own = Governor(account=call.signer, authority_pem=call.value.authority_pem, address=call.value.address)
    refuse_if(not (own.address.isascii() and own.address.isprintable()), Status.MALFORMED, "address")
    members = tuple(own if governor.account == own.account else governor for governor in state.governors.members)
    return set_governors(
        Done(_authorise_governor(state, call, ENDPOINT_CHANGES)), replace(state.governors, members=members)
    )


def _authorise_governor(state: State, call: Incoming[Any], quota: Quota | None) -> State:
    """Raise Refusal unless the signer is a governor of the network and the transaction is current. Return the state
    with it counted against the hourly `quota`, if any.
    """
    refuse_if(call.signer not in state.governors.accounts, Status.NOT_A_GOVERNOR)
    check_expiry(call.value.expires_ms, call.block)
    return consume_quota(state, quota, call.signer) if quota else state


def _check_invitation(state: State, terms: InvitationTerms, signer: NodeId) -> None:
    """Raise Refusal if a proposed invitation to join the network has invalid roles, names or expiry, admits no
    machines, or has another sponsor than `signer`. A neighbourhood is a group of related operators."""
    refuse_if(not terms.roles or not MACHINE_ROLES.issuperset(terms.roles), Status.ROLE_UNKNOWN)
    for field in ("id", "operator", "neighbourhood"):
        refuse_if(not is_name(getattr(terms, field)), Status.NAME_INVALID, field)
    refuse_if(not terms.machines, Status.AMOUNT_ZERO, "machines")
    refuse_if(terms.sponsor != signer, Status.NOT_AUTHORISED, "sponsor")
    refuse_if(terms.expires_ms <= state.time_ms, Status.TOO_LATE, "the invitation has expired")
    refuse_if(terms.expires_ms > state.time_ms + INVITATION_MS_MAX, Status.TERM_TOO_LONG, f"{INVITATION_MS_MAX} ms")


def _add_approval(state: State, call: Incoming[Any], proposal: Proposal) -> Done:
    """Add the signing governor's approval to a proposal, and carry the proposal out if it now has enough approvals.

    The proposal's event comes last, so a node that has received it has also received the effects.
    """
    proposal = replace(proposal, approvers=tuple(sorted({*state.governors.approving(proposal), call.signer})))
    enacted = _enact_motion(state, call, proposal.motion) if state.governors.carry(proposal) else None
    return update_proposal(enacted or Done(state), call, proposal, is_done=enacted is not None)


def _enact_motion(state: State, call: Incoming[Any], motion: Motion) -> Done | None:
    """Carry out what the governors decided: a member's removal, new governors, or a payment from the treasury. Return
    the new state and the events, or None for a motion that only grants a permission.
    """
    if motion.remove:
        return _expel_member(state, call, motion.remove)
    if motion.appoint:
        return _appoint_governors(state, motion.appoint)
    return _pay_from_treasury(state, motion.pay) if motion.pay else None


def _expel_member(state: State, call: Incoming[Any], key: NodeId) -> Done:
    """Remove a member, and end the invitations that depend on it even if it has already left."""
    account = require_removable(state, key)
    done = Done(state) if account.removed else end_membership(state, key, by=call.signer)
    for proposal in list_open_proposals(state):
        if proposal.ends_with(key, account.operator):
            done = update_proposal(done, call, replace(proposal, approvers=()))
    return done


def _appoint_governors(state: State, appointment: Appointment) -> Done:
    """Replace the network's governors and the number of approvals that they need. Raise Refusal unless each belongs to
    a different organisation and that number can be reached."""
    organisations = [_require_organisation(state, key) for key in appointment.accounts]
    for name in organisations:
        refuse_if(organisations.count(name) > 1, Status.GOVERNORS_INVALID, f"two belong to {name}")
    count = len(organisations)
    refuse_if(
        not 1 <= appointment.threshold <= count,
        Status.GOVERNORS_INVALID,
        f"a threshold of {appointment.threshold} of {count}",
    )
    members = tuple(
        state.governors.get(key) or Governor(account=key, authority_pem=b"", address="") for key in appointment.accounts
    )
    # Once the founder no longer governs alone, no single key may hold the treasury.
    if appointment.accounts != (state.genesis.joining.authority,) and state.treasury_micro is None:
        holder = state.genesis.joining.treasury
        given = build_movement(state, -state.accounts[holder].balance_micro, "sent", other=TREASURY)
        state = record_movement(make_treasury_common(state), holder, given)
    return set_governors(Done(state), Governors(members, appointment.threshold))


def _require_organisation(state: State, key: NodeId) -> str:
    """Return the organisation of a proposed governor. Raise Refusal unless it is an invited member machine."""
    account = state.accounts.get(key)
    if account is None or not account.name or account.removed:
        raise Refusal(Status.GOVERNORS_INVALID, f"{key.hex()[:8]} is no member with an account")
    is_fit = account.role in MACHINE_ROLES and account.operator != UNINVITED
    refuse_if(not is_fit, Status.GOVERNORS_INVALID, f"{account.name} is no invited machine")
    return account.operator or FOUNDER


def _pay_from_treasury(state: State, payment: TreasuryPayment) -> Done:
    """Pay an account from the treasury. Raise Refusal if the treasury has too little."""
    to = payment.to
    amount = payment.amount_micro
    refuse_if(amount == 0, Status.AMOUNT_ZERO)
    refuse_if(to not in state.accounts, Status.ACCOUNT_UNKNOWN, to.hex())
    state = credit_account(debit_treasury(state, amount), to, amount)
    return Done(record_movement(state, to, build_movement(state, amount, "received", other=TREASURY)))
