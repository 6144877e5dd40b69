"""The rules that register accounts, and admit and remove members (docs/adr/networks.md).

Anybody may register a key for itself. Such an account can hold money, but no node connects to it. Only governors can
admit members. A single transaction creates the member's account and its user's account, and funds them from the
treasury, so a join is atomic. Each rule returns the new state with the events to log, or raises Refusal.
"""

from __future__ import annotations

import msgspec

from quorate.crypto.signing import check_bundle, node_id
from quorate.errors import PeerError
from quorate.ledger.membership.member_changes import (
    list_open_proposals,
    record_member_change,
    set_governors,
    update_proposal,
)
from quorate.ledger.membership.validator_changes import is_indispensable
from quorate.ledger.rate_limits import REGISTRATIONS, consume_quota
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.stakes import list_hosted_services, stake_due_ms, start_unbonding
from quorate.ledger.state import Account, State, key_parts, replace, with_account, withdraw_offers
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.ledger.treasury import debit_treasury
from quorate.model.contracts.contract import ID_BYTES
from quorate.model.history.ledger_events import Registered
from quorate.model.network_membership import DIRECT_MEMBERS_MAX, MEMBERS_MAX, UNINVITED, Joined, Removed, is_name
from quorate.model.networks.governance import Governors, Proposal
from quorate.model.signing.identity import KeyBundle
from quorate.model.transaction import Register, Remove
from quorate.model.units import AMOUNT_MAX, MicroCredits, Millis, NodeId

ROLES = ("provider", "requester", "node", "validator")


def register_account(state: State, call: Incoming[Register]) -> Done:
    """Add an account: a member if a governor signs, and otherwise one that registers itself.

    Each public key in its bundle may belong to only one account (R9).
    """
    value = call.value
    account = node_id(value.bundle)
    admitted = call.signer in state.governors.accounts
    is_governed = state.named_governors is not None or bool(state.genesis.joining.governors)
    refuse_if(not admitted and call.signer != account and is_governed, Status.NOT_A_GOVERNOR)
    refuse_if(not admitted and (call.signer != account or value.user is not None), Status.BUNDLE_MISMATCH)
    # Draws rely on independent operators, so nobody may choose its own operator or group of them (neighbourhood).
    refuse_if(not admitted and any((value.name, value.operator, value.neighbourhood)), Status.OPERATOR_SELF_NAMED)
    for bundle in filter(None, (value.bundle, value.user)):
        check_keys(state, bundle)
    refuse_if(value.role not in ROLES or (value.role == "validator" and not admitted), Status.ROLE_UNKNOWN, value.role)
    may_have_user = value.role in ("node", "provider")
    refuse_if(value.user is not None and not may_have_user, Status.ROLE_UNKNOWN, "only a node or provider has a user")
    if admitted:
        return _admit_member(state, call)
    state = consume_quota(
        add_account(state, Account(bundle=value.bundle, role=value.role, operator="", balance_micro=0, stake_micro=0)),
        REGISTRATIONS,
        state.network,
    )
    event = Registered(
        network=state.network,
        account=account,
        role=value.role,
        height=call.block.height,
        time_ms=Millis(call.block.time_ms),
    )
    return Done(state, (event,))


def check_keys(state: State, bundle: KeyBundle) -> None:
    """Raise Refusal unless the keys are well formed, and belong to a signature suite that the network accepts."""
    refuse_if(bundle.suite not in state.genesis.suites, Status.SUITE_REFUSED, str(bundle.suite))
    try:
        check_bundle(bundle)
    except PeerError as error:
        raise Refusal(Status.WEAK_KEY, error.field) from None


def add_account(state: State, account: Account) -> State:
    """Add a new account. Raise Refusal if its id or one of its keys is taken."""
    key = node_id(account.bundle)
    refuse_if(key in state.accounts, Status.ALREADY_REGISTERED)
    state = register_component_keys(state, key, account.bundle)
    refuse_if(key[:ID_BYTES] in state.ids, Status.ID_TAKEN)
    return replace(state, accounts=state.accounts.put(key, account), ids=state.ids.put(key[:ID_BYTES], key))


def register_component_keys(state: State, account: NodeId, bundle: KeyBundle) -> State:
    """Record that the keys of `bundle` belong to `account`. Raise Refusal if any of them was registered before."""
    parts = key_parts(bundle)
    components = state.components
    refuse_if(any(part in components for part in parts), Status.KEY_SHARED)
    for part in parts:
        components = components.put(part, account)
    return replace(state, components=components)


def _admit_member(state: State, call: Incoming[Register]) -> Done:
    """Add a member and its user, pay their first stake and credits from the treasury, and use up one invitation.

    The first stake is only lent. An `UNINVITED` member, which joins by solving a proof-of-work puzzle, gets no money.
    """
    value = call.value
    rule = state.genesis.joining
    key = node_id(call.value.bundle)
    stake = MicroCredits(0)
    gift = MicroCredits(0)
    if value.operator != UNINVITED:
        stake, gift = rule.funds(value.role, has_user=value.user is not None)
    after = add_account(
        state,
        Account(
            bundle=value.bundle,
            role=value.role,
            operator=value.operator,
            balance_micro=0 if value.user else gift,
            stake_micro=stake,
        ),
    )
    if value.user:
        after = add_account(
            after, Account(bundle=value.user, role="requester", operator="", balance_micro=gift, stake_micro=0)
        )
    _check_member_names(state, value)
    proposal = _find_invitation(state, call)
    after = with_account(after, key, name=value.name, neighbourhood=value.neighbourhood, lent_micro=stake)
    event = Joined(
        network=state.network,
        number=len(state.changes) + 1,
        account=key,
        bundle=value.bundle,
        role=value.role,
        name=value.name,
        operator=value.operator,
        neighbourhood=value.neighbourhood,
        user=value.user,
        stake_micro=stake,
        credits_micro=gift,
        height=call.block.height,
        time_ms=Millis(call.block.time_ms),
    )
    done = record_member_change(Done(debit_treasury(after, stake + gift)), event)
    if proposal is None:
        return done
    spent = msgspec.structs.replace(proposal, used=proposal.used + 1)
    return update_proposal(done, call, spent, is_done=not spent.places)


def _find_invitation(state: State, call: Incoming[Register]) -> Proposal | None:
    """Return the approved invitation that admits the newcomer, or raise Refusal.

    Return None if none is needed: for a governor that decides alone, or for a puzzle, which the genesis allows to
    everybody.
    """
    value = call.value
    governors = state.governors
    if not value.invitation and (governors.threshold == 1 or value.operator == UNINVITED):
        return None
    wanted = call.signer, value.invitation, value.operator, value.neighbourhood
    roles = {value.role, "node"} if value.user else {value.role}
    for proposal in filter(governors.carry, list_open_proposals(state)):
        terms = proposal.motion.invite
        if (
            terms
            and (terms.sponsor, terms.id, terms.operator, terms.neighbourhood) == wanted
            and roles <= {*terms.roles}
        ):
            return proposal
    raise Refusal(Status.TOO_FEW_APPROVALS, "no approved invitation has a place for this machine")


def _check_member_names(state: State, value: Register) -> None:
    """Raise Refusal if a joining machine's name, operator or neighbourhood (a group of related operators) is invalid or
    conflicts with those of members, or if it needs an invitation and has none.

    An operator has one neighbourhood. With two, it could get two positions where each neighbourhood gets one.
    """
    for field in ("name", "operator", "neighbourhood"):
        refuse_if(not is_name(getattr(value, field)), Status.NAME_INVALID, field)
    members = [account for account in state.accounts.values() if not account.removed]
    names = {"sequencer", *(account.name for account in members)}
    refuse_if(value.name in names, Status.NAME_TAKEN, value.name)
    known = {account.neighbourhood for account in members if account.operator == value.operator}
    others = ({UNINVITED} if value.operator == UNINVITED else known) - {value.neighbourhood}
    refuse_if(bool(others), Status.NEIGHBOURHOOD_MISMATCH, min(others, default=""))
    is_open = state.genesis.joining.puzzle_bits and value.role != "validator"
    refuse_if(value.operator == UNINVITED and not is_open, Status.NOT_ADMITTED, "this needs an invitation")
    # Without this limit, a single governor could fill the network. `hubs` are the nodes that relay messages.
    if value.operator == UNINVITED and state.governors.threshold > 1:
        limit = (MEMBERS_MAX if state.genesis.hubs else DIRECT_MEMBERS_MAX) // 2
        is_full = sum(account.operator == UNINVITED for account in members) >= limit
        refuse_if(is_full, Status.NOT_ADMITTED, f"{limit} have joined for a puzzle, so this needs an invitation")


def remove_member(state: State, call: Incoming[Remove]) -> Done:
    """End a membership permanently, at the request of the member or of a governor that decides alone.

    The account keeps its money, and is still paid or slashed for its open jobs.
    """
    key = call.value.account
    governors = state.governors
    account = require_removable(state, key)
    refuse_if(call.signer not in (key, *governors.accounts), Status.NOT_AUTHORISED)
    refuse_if(call.signer != key and governors.threshold > 1, Status.TOO_FEW_APPROVALS, f"1 of {governors.threshold}")
    # An account with a recovery key cannot remove itself, because a recovery could not undo a thief's removal.
    refuse_if(call.signer == key and account.key_record.plan is not None, Status.NOT_AUTHORISED, "ask the authority")
    if account.removed:
        return Done(state)
    seats = list_hosted_services(state, key) if call.signer == key else []
    refuse_if(bool(seats), Status.IRREMOVABLE, f"it has a seat in {', '.join(seats)}")
    return end_membership(state, key, by=call.signer)


def require_removable(state: State, key: NodeId) -> Account:
    """Return the account of a current or former member. Raise Refusal if the network cannot do without it."""
    governors = state.governors
    is_needed = key in governors.accounts and len(governors.members) <= governors.threshold
    refuse_if(is_needed, Status.IRREMOVABLE, "too few governors would be left; first: quorate network govern")
    is_treasury = key == state.genesis.joining.treasury and state.treasury_micro is None
    refuse_if(is_treasury or is_indispensable(state, key), Status.IRREMOVABLE)
    has_sequencer = key == state.genesis.joining.authority and not state.has_validators
    refuse_if(has_sequencer, Status.IRREMOVABLE, "its machine runs the sequencer")
    account = state.accounts.get(key)
    if account is None or not account.name:
        raise Refusal(Status.ACCOUNT_UNKNOWN, "no member has this id")
    return account


def end_membership(state: State, key: NodeId, by: NodeId) -> Done:
    """Mark the member as removed, withdraw its offers, and start unbonding its stake. `by` requested the removal.

    A governor also stops being one, but the governors' threshold stays the same.
    """
    account = state.accounts[key]
    governors = state.governors
    state = with_account(withdraw_offers(state, key, AMOUNT_MAX), key, removed=True, answer_by_ms=0)
    event = Removed(
        network=state.network,
        number=len(state.changes) + 1,
        account=key,
        by=by,
        stake_micro=MicroCredits(max(0, account.stake_micro + account.leaving_micro - account.lent_micro)),
        due_ms=stake_due_ms(state.genesis, state.time_ms),
        height=state.height,
        time_ms=Millis(state.time_ms),
    )
    done = record_member_change(Done(start_unbonding(state, key, account.stake_micro)), event)
    others = tuple(governor for governor in governors.members if governor.account != key)
    return done if others == governors.members else set_governors(done, Governors(others, governors.threshold))
