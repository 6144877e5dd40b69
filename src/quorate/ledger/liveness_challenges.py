"""Liveness challenges (roll calls): how a silent member of a contract's panel loses its place (docs/adr/0045).

    CallRoll ──▶ roll window ──▶ whoever did not say Present stands no longer, and the next of the panel moves up

The caller's node asks for a roll call, but it cannot influence the answers: members hear of it from the ledger, and
answer the ledger. The sequencer tells them again until they answer (`RollCalls`), also after the deadline. So no lost
message costs a member its place, and a member whose link was down has its place again soon after the link is back.
"""

from __future__ import annotations

from quorate.ledger.escrow_close import open_escrow_of
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.state import KeptEvent, State, replace, with_account
from quorate.ledger.status_codes import Status, refuse_if
from quorate.model.codec import Value, encode
from quorate.model.ledger_events import WindowsOpened
from quorate.model.transaction import CallRoll, Present
from quorate.model.units import Millis, NodeId


def call_roll(state: State, call: Incoming[CallRoll]) -> Done:
    """Asks the members of an open call or jury whether they are there. They must answer within the commit window."""
    escrow = open_escrow_of(state, call.value.agreement)
    refuse_if(escrow.opened.panel is None, Status.CALL_MISMATCH, "not a call")
    refuse_if(call.signer != escrow.agreement.node, Status.NOT_AUTHORISED)
    now = call.block.time_ms
    until = now + state.genesis.windows.commit_ms
    for member in escrow.terms.members:
        if not state.accounts[member].answer_by_ms:  # a member that was asked before keeps its first deadline
            state = with_account(state, member, answer_by_ms=until)
    event = WindowsOpened(
        network=state.network,
        agreement=escrow.terms.agreement_id,
        cause="roll",
        round=0,
        commit_by_ms=Millis(until),
        reveal_by_ms=Millis(until),
        height=call.block.height,
        time_ms=Millis(now),
    )
    return Done(replace(state, roll=KeptEvent(encode(event), state.events)), (event,))


def present(state: State, call: Incoming[Present]) -> Done:
    """Records that the signer is there. If its answer is late, it counts from now on. An answer to an earlier roll call
    does not count: it may be a copy."""
    asked_by_ms = state.accounts[call.signer].answer_by_ms
    refuse_if(not asked_by_ms or call.value.answer_by_ms < asked_by_ms, Status.NO_WINDOW)
    return Done(with_account(state, call.signer, answer_by_ms=0))


class RollCalls:
    """The members that still have to answer a roll call. This is not part of the state: call `note` for every event."""

    def __init__(self, state: State) -> None:
        self._asked = {member for member, account in state.accounts.items() if account.answer_by_ms}

    def note(self, state: State, event: Value) -> None:
        """Call this for each event of the block that led to `state`."""
        if isinstance(event, WindowsOpened) and event.cause == "roll":
            escrow = state.escrows.get(event.agreement)
            self._asked.update(escrow.terms.members if escrow else ())

    def unanswered(self, state: State) -> list[NodeId]:
        """The members that still have to answer, also those that are late: they are back as soon as they do. Leaves out
        members without an offer, because a new offer is an answer too."""
        accounts = state.accounts
        self._asked = {member for member in self._asked if accounts[member].answer_by_ms and accounts[member].offers}
        return sorted(self._asked)

    def __len__(self) -> int:
        return len(self._asked)
