"""Liveness challenges (roll calls), which remove silent members from a contract's panel (docs/adr/contracts.md).

    CallRoll ──▶ roll window ──▶ a member that posted no Present is skipped, and the next of the panel moves up

The caller's node requests a roll call, but cannot influence the responses: the ledger notifies the members, and they
respond to the ledger. The sequencer repeats the notification until they respond (`RollCalls`), even after the deadline.
So a lost message costs no member its place, and a member that was offline regains its place soon after it reconnects.
"""

from __future__ import annotations

from quorate.ledger.escrows.escrow_close import require_open_escrow
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.state import KeptEvent, State, replace, with_account
from quorate.ledger.status_codes import Status, refuse_if
from quorate.model.history.ledger_events import WindowsOpened
from quorate.model.serialization.codec import Value, encode
from quorate.model.transaction import CallRoll, Present
from quorate.model.units import Millis, NodeId


def call_roll(state: State, call: Incoming[CallRoll]) -> Done:
    """Challenge the *panel*, the providers that the ledger drew for a running contract call or jury, to show that they
    are online. Those that miss the deadline are skipped until they respond. Raises Refusal."""
    escrow = require_open_escrow(state, call.value.agreement)
    refuse_if(escrow.opened.panel is None, Status.CALL_MISMATCH, "not a call")
    refuse_if(call.signer != escrow.agreement.node, Status.NOT_AUTHORISED)
    now = call.block.time_ms
    until = now + state.genesis.windows.commit_ms
    for member in escrow.terms.members:
        if not state.accounts[member].answer_by_ms:  # an earlier, unanswered challenge keeps its deadline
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


def answer_roll_call(state: State, call: Incoming[Present]) -> Done:
    """Record a provider's response to a roll call. A late response counts from now on. Raises Refusal.

    A response to an earlier roll call does not count, because it may be a replay.
    """
    asked_by_ms = state.accounts[call.signer].answer_by_ms
    refuse_if(not asked_by_ms or call.value.answer_by_ms < asked_by_ms, Status.NO_WINDOW)
    return Done(with_account(state, call.signer, answer_by_ms=0))


class RollCalls:
    """The members that still have to answer a roll call. This is not part of the state: call `note` for every event."""

    def __init__(self, state: State) -> None:
        self._asked = {member for member, account in state.accounts.items() if account.answer_by_ms}

    def note(self, state: State, event: Value) -> None:
        """Track the providers that `event` challenges. Call this for each event of the block that led to `state`."""
        if isinstance(event, WindowsOpened) and event.cause == "roll":
            escrow = state.escrows.get(event.agreement)
            self._asked.update(escrow.terms.members if escrow else ())

    def unanswered(self, state: State) -> list[NodeId]:
        """Return the providers that have yet to answer a roll call, including late ones, who then regain their
        position.

        Members without an offer are omitted, because a new offer also counts as a response.
        """
        accounts = state.accounts
        self._asked = {member for member in self._asked if accounts[member].answer_by_ms and accounts[member].offers}
        return sorted(self._asked)

    def __len__(self) -> int:
        return len(self._asked)
