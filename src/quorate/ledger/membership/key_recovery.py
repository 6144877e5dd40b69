"""Recovery keys, and the replacement of a person's keys (docs/adr/access.md).

    NameRecovery, once, by the first keys ──▶ ReplaceKeys, by the recovery key, which names the next one ──▶ ...

An account's current keys can neither replace themselves nor change the recovery key, so a thief who has them cannot
keep the account. Each rule returns the new state with the events to log, or raises Refusal.
"""

from __future__ import annotations

import msgspec

from quorate.crypto.digests import value_digest
from quorate.crypto.signing import verify
from quorate.errors import PeerError
from quorate.ledger.accounts import check_expiry
from quorate.ledger.channels import draw_channel
from quorate.ledger.hosting.services import publish_owner_keys
from quorate.ledger.membership.member_changes import record_member_change
from quorate.ledger.membership.registry import check_keys, register_component_keys
from quorate.ledger.rate_limits import MOVES, consume_quota
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.state import Account, State, with_account
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.model.payments.channel import DrawChannel
from quorate.model.payments.ticket import ANONYMOUS
from quorate.model.units import Millis, NodeId
from quorate.model.users.key_recovery import (
    NEW_KEYS_DOMAIN,
    RECOVERY_DOMAIN,
    REPLACEMENTS_MAX,
    HoldShares,
    KeyRecord,
    KeysReplaced,
    NameRecovery,
    RecoveryPlan,
    ReplaceKeys,
)


def hold_shares(state: State, call: Incoming[HoldShares]) -> Done:
    """Publish the key with which the signer receives shares of other people's recovery keys for safekeeping."""
    check_expiry(call.value.expires_ms, call.block)
    record = msgspec.structs.replace(state.accounts[call.signer].key_record, holding=call.value)
    return Done(with_account(consume_quota(state, MOVES, call.signer), call.signer, key_record=record))


def set_recovery_key(state: State, call: Incoming[NameRecovery]) -> Done:
    """Set a person's first recovery key, which can replace the account's keys if they are lost or stolen.

    A machine cannot have one. Its keys must stay the same, because its certificate and its roles as a replica use them.
    """
    account = state.accounts[call.signer]
    rule = state.genesis.joining
    _check_plan(call.value.plan)
    refuse_if(account.key_record.plan is not None, Status.ALREADY_REGISTERED, "it has a recovery key")
    # "anonymous" counts as a person, as anyone can give an empty account that role by paying it a note
    is_person = account.role in ("requester", ANONYMOUS)
    is_machine = not is_person or call.signer in (rule.authority, rule.treasury, *state.sequencers)
    refuse_if(is_machine, Status.NOT_AUTHORISED, "only a person has a recovery key")
    record = msgspec.structs.replace(account.key_record, plan=call.value.plan)
    return Done(with_account(state, call.signer, key_record=record))


def replace_keys(state: State, call: Incoming[ReplaceKeys]) -> Done:
    """Replace an account's keys on the order of its recovery key, inform its services, and close its channels.

    The former keys stay registered in `State.components`, so no order can be applied twice. The account's key for
    receiving other people's shares is removed too, because a thief would know it.
    """
    replacement = call.value.replacement
    _check_plan(replacement.successor)
    check_keys(state, replacement.bundle)
    after = register_component_keys(state, replacement.account, replacement.bundle)
    account = state.accounts.get(replacement.account)
    if account is None:
        raise Refusal(Status.ACCOUNT_UNKNOWN, replacement.account.hex())
    check_order(call.value, account.key_record)
    after = with_account(
        after,
        replacement.account,
        bundle=replacement.bundle,
        key_record=KeyRecord(plan=replacement.successor, holding=None, replaced=_count_replacement(account)),
    )
    event = KeysReplaced(
        network=state.network,
        number=len(state.changes) + 1,
        account=replacement.account,
        former=account.bundle,
        bundle=replacement.bundle,
        height=call.block.height,
        time_ms=Millis(call.block.time_ms),
    )
    published = publish_owner_keys(record_member_change(Done(after), event).state, replacement.account)
    return _close_channels(Done(published.state, (event, *published.events)), replacement.account, call)


def check_order(order: ReplaceKeys, record: KeyRecord) -> None:
    """Raise Refusal unless the request to replace an account's keys is signed by both its current recovery key, which
    `record` names, and the new keys.
    """
    replacement = order.replacement
    recovery = value_digest(order.recovery_key)
    is_named = record.plan is not None and record.plan.key == recovery
    refuse_if(not is_named, Status.NOT_AUTHORISED, "not the recovery key of this account")
    refuse_if(replacement.successor.key == recovery, Status.NOT_AUTHORISED, "a recovery key is used once")
    signed = value_digest(replacement)
    try:
        verify(NodeId(recovery), order.recovery_key, RECOVERY_DOMAIN, order.network, signed, order.by_recovery_key)
        verify(replacement.account, replacement.bundle, NEW_KEYS_DOMAIN, order.network, signed, order.by_new_keys)
    except PeerError:
        raise Refusal(Status.BAD_SIGNATURE) from None


def _count_replacement(account: Account) -> int:
    """Return the account's number of key replacements, including this one. Raise Refusal above the maximum."""
    refuse_if(account.key_record.replaced >= REPLACEMENTS_MAX, Status.ABOVE_CAP, f"{REPLACEMENTS_MAX} replacements")
    return account.key_record.replaced + 1


def _check_plan(plan: RecoveryPlan) -> None:
    """Raise Refusal if a plan for splitting an account's recovery key lists a holder twice, or needs fewer than two
    shares or more than it has.
    """
    holders = {share.holder for share in plan.shares}
    refuse_if(not 2 <= plan.needed <= len(holders) == len(plan.shares), Status.MALFORMED, "needed, or a holder twice")


def _close_channels(done: Done, payer: NodeId, call: Incoming[ReplaceKeys]) -> Done:
    """Start closing the payment channels of `payer`, whose keys are being replaced, and add the events to `done`.

    The node that signs its payments may be on the lost device.
    """
    for channel in done.state.accounts[payer].channels:
        if not done.state.channels[channel].ends_ms:
            close = DrawChannel(network=done.state.network, channel=channel, voucher=None, then="close")
            closed = draw_channel(
                done.state, Incoming(value=close, id=call.id, signer=payer, block=call.block, verify=call.verify)
            )
            done = Done(closed.state, (*done.events, *closed.events))
    return done
