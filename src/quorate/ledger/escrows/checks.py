"""The transactions of a job with the proof `confirm`, between its opening and its settlement (docs/adr/check.md)."""

from __future__ import annotations

import msgspec

from quorate.cohort.check_evidence import CheckTerms
from quorate.ledger.ballots import gather_ballots
from quorate.ledger.escrows.cohort_draw import draw_confirmers
from quorate.ledger.escrows.escrow_close import require_open_escrow
from quorate.ledger.rate_limits import MOVES, consume_quota
from quorate.ledger.rule import Done, Incoming
from quorate.ledger.state import Escrow, PostedLead, State, credit_account, replace, with_escrow
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.market.pricing import place_micro, spend_at_most
from quorate.model.checks import DrawConfirmers, ExtendEscrow
from quorate.model.units import Digest


def _require_own_check(
    state: State, call: Incoming[DrawConfirmers] | Incoming[ExtendEscrow]
) -> tuple[Escrow, CheckTerms]:
    escrow = require_open_escrow(state, call.value.agreement)
    refuse_if(call.signer != escrow.agreement.node, Status.NOT_AUTHORISED)
    if not escrow.terms.check:
        raise Refusal(Status.TERMS_MISMATCH, "the job is no check")
    return escrow, escrow.terms.check


def post_lead(state: State, call: Incoming[DrawConfirmers]) -> Done:
    """Record the first commitment of a check, and draw the order of the other operators at once or in the next block.

    A later request gets the first draw again, so the requester's node cannot choose among several.
    """
    escrow, check = _require_own_check(state, call)
    ballots = gather_ballots(escrow.terms, (call.value.commit,), openings=(), verify=call.verify)
    seats = [seat for ballot in ballots.rounds for seat in ballot.seats]
    refuse_if(not seats, Status.NOT_COMMITTED)
    posted = PostedLead(call.value.agreement, seats[0].member, Digest(seats[0].commitment), call.signer + call.id)
    if check.drawn or any(other.agreement == posted.agreement for other in state.posted_leads):
        state = consume_quota(state, MOVES, call.signer)
    if state.draws_in_next_block:
        return Done(replace(state, posted_leads=(*state.posted_leads, posted)))
    return draw_confirmers(state, posted, call.block)


def extend_escrow(state: State, call: Incoming[ExtendEscrow]) -> Done:
    """Move the price of further runs from the requester's balance into the escrow of a check."""
    escrow, check = _require_own_check(state, call)
    terms = escrow.agreement
    refuse_if(escrow.pending is not None, Status.WINDOW_OPEN)
    total = call.value.places * place_micro(terms)
    added = total - spend_at_most(terms)
    amount = added - (escrow.added_micro or 0)
    if amount <= 0:
        return Done(state)
    refuse_if(total > check.budget_micro, Status.BUDGET_TOO_LOW, str(total))
    refuse_if(amount > state.accounts[terms.requester].balance_micro, Status.BALANCE_TOO_LOW, str(amount))
    escrow = msgspec.structs.replace(escrow, balance_micro=escrow.balance_micro + amount, added_micro=added)
    return Done(with_escrow(credit_account(state, terms.requester, -amount), escrow))
