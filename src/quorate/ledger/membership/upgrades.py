"""The rule that puts a newer protocol version in force (docs/adr/networks.md).

An upgrade takes effect at once. A release that cannot decode the transaction cannot replay its block either, so
scheduling the upgrade for a later height would not leave more time to roll back.
"""

from __future__ import annotations

from quorate.errors import PeerError
from quorate.ledger.ballots import check_signatures
from quorate.ledger.membership.member_changes import list_open_proposals, record_member_change, update_proposal
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.state import State, replace, withdraw_offers
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.model.networks.upgrade import REPORT_AGE_MS_MAX, ReleaseReport, Upgrade, Upgraded
from quorate.model.protocols import NEWEST, require_supported_protocol
from quorate.model.serialization.codec import decode, type_tag
from quorate.model.signing.signed_statements import Signed
from quorate.model.units import Millis


def upgrade_protocol(state: State, call: Incoming[Upgrade]) -> Done:
    """Put a newer protocol in force, if the governors have approved it and the sequencer or validators are ready.
    Withdraw the offers of the `absent` members, who may return with a release that cannot honour them.

    Raise Refusal otherwise. Raise OtherVersion on a validator that is too old for the version that the others have
    accepted. It must stop before this block, because a refusal would make its state diverge from theirs.
    """
    protocol = call.value.protocol
    block = call.block
    reports = [_decode_report(signed) for signed in call.value.reports]
    refuse_if(any(report.network != state.network for report in reports), Status.OTHER_NETWORK)
    refuse_if(call.signer not in state.governors.accounts, Status.NOT_AUTHORISED)
    if protocol <= state.protocol:
        return Done(state)
    carried = filter(state.governors.carry, list_open_proposals(state))
    proposal = next((approved for approved in carried if approved.motion.upgrade == protocol), None)
    refuse_if(proposal is None and state.governors.threshold > 1, Status.TOO_FEW_APPROVALS)
    if state.has_validators:
        ready = {
            signed.signer
            for signed, report in zip(call.value.reports, reports, strict=True)
            if report.protocol >= protocol and abs(block.time_ms - report.time_ms) <= REPORT_AGE_MS_MAX
        }
        for validators in filter(None, (state.council.sitting, state.council.chosen)):
            refuse_if(not validators.carried_by(ready), Status.NOT_READY, "validators")
    else:
        refuse_if(protocol > NEWEST, Status.NOT_READY, "sequencer")
    check_signatures(call.value.reports, call.verify)
    require_supported_protocol(protocol)
    for key in call.value.absent:
        if (account := state.accounts.get(key)) and account.offers:
            state = withdraw_offers(state, key, max(state.offers[offer].issued_ms for offer in account.offers))
    event = Upgraded(
        network=state.network,
        number=len(state.changes) + 1,
        protocol=protocol,
        height=block.height,
        time_ms=Millis(block.time_ms),
    )
    done = record_member_change(Done(replace(state, upgraded_to=protocol)), event)
    return update_proposal(done, call, proposal, is_done=True) if proposal else done


def _decode_report(signed: Signed) -> ReleaseReport:
    """Decode a validator's report of the protocol version that it supports. Raise Refusal if it is not one."""
    refuse_if(signed.noun != type_tag(ReleaseReport), Status.MALFORMED, signed.noun)
    try:
        return decode(signed.body, ReleaseReport)
    except PeerError as error:
        raise Refusal(Status.MALFORMED, f"report: {error.field}") from None
