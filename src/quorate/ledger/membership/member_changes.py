"""Records the changes of members, governors and proposals, which every node follows.

Each function that takes `done`, the state and events of a transaction so far, returns it with the change added.
"""

from __future__ import annotations

from typing import Any

from quorate.ledger.rule import Done, Incoming
from quorate.ledger.state import KeptEvent, State, replace
from quorate.model.network_membership import Joined, Removed
from quorate.model.networks.governance import Governors, GovernorsChanged, Proposal, ProposalChanged
from quorate.model.networks.upgrade import Upgraded
from quorate.model.serialization.codec import encode
from quorate.model.units import Millis
from quorate.model.users.key_recovery import KeysReplaced

MemberChange = Joined | Removed | KeysReplaced | Upgraded | GovernorsChanged | ProposalChanged


def record_member_change(done: Done, event: MemberChange) -> Done:
    """Record a change of members or governance, and keep its `event` for nodes that request it later."""
    state = done.state
    kept = KeptEvent(encode(event), state.events + len(done.events))
    return Done(replace(state, changes=state.changes.put(event.number, kept)), (*done.events, event))


def set_governors(done: Done, governors: Governors) -> Done:
    """Replace the governors, and record the change."""
    state = replace(done.state, named_governors=governors)
    event = GovernorsChanged(
        network=state.network,
        number=len(state.changes) + 1,
        governors=governors,
        height=state.height,
        time_ms=Millis(state.time_ms),
    )
    return record_member_change(Done(state, done.events), event)


def list_open_proposals(state: State) -> tuple[Proposal, ...]:
    """Return the proposals of the network's governors that are still open and have not expired."""
    return tuple(proposal for proposal in state.proposals if proposal.until_ms > state.time_ms)


def update_proposal(done: Done, call: Incoming[Any], proposal: Proposal, *, is_done: bool = False) -> Done:
    """Store a proposal that the transaction `call` changed, and log the change. Drop it if it was carried out
    (`is_done`) or has no approvers, and drop expired ones."""
    others = tuple(other for other in list_open_proposals(done.state) if other.number != proposal.number)
    state = replace(done.state, proposals=others if is_done or not proposal.approvers else (*others, proposal))
    event = ProposalChanged(
        network=state.network,
        number=len(state.changes) + 1,
        transaction=call.id,
        proposal=proposal,
        is_done=is_done,
        height=state.height,
        time_ms=Millis(state.time_ms),
    )
    return record_member_change(Done(state, done.events), event)
