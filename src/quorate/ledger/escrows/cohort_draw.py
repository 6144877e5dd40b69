"""Draws the providers of a job with a beacon, a random value from a block (message 4 of the protocol).

    OpenEscrow ──▶ the ledger holds the money ──▶ entropy of a block ──▶ beacon ──▶ EscrowOpened

The genesis selects the block that supplies the entropy. With `draw_blocks` 0, it is the block of the transaction. With
1, it is the next block, because a block's producer knows its entropy before it chooses the transactions, and could
include an escrow only if the draw suits it (docs/adr/ledger.md). Until its draw, nothing can be done with the escrow.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from typing import NamedTuple

import msgspec

from quorate.crypto.digests import digest
from quorate.ledger.ballots import build_terms
from quorate.ledger.contract_panels import select_panel
from quorate.ledger.hosting.services import create_service
from quorate.ledger.immutable_map import Table
from quorate.ledger.penalties.jury import seat_jury
from quorate.ledger.penalties.sureties import bind_sureties, find_uncovered_provider
from quorate.ledger.rule import BlockContext, Done
from quorate.ledger.state import (
    Answered,
    Escrow,
    PostedLead,
    State,
    Undrawn,
    UseReports,
    credit_account,
    replace,
    with_escrow,
)
from quorate.ledger.status_codes import Refusal
from quorate.market.pricing import term_ms_least
from quorate.model.agreement import EscrowOpened
from quorate.model.checks import ConfirmersDrawn
from quorate.model.protocols import RULES
from quorate.model.serialization.codec import Value
from quorate.model.units import MicroCredits, Millis

NEXT_BLOCK_DRAWS = "the next block draws its members"


class Late(NamedTuple):
    """An event that responds to transactions of the previous block. `keys` has the signer and id of each."""

    event: Value
    keys: tuple[bytes, ...]


def draw_members(state: State, undrawn: Undrawn, block: BlockContext) -> Done:
    """Draw the providers for a job whose payment is already held (`undrawn`), and open its escrow.

    The beacon combines the entropy of `block` with the agreement's id. A `panel` has the members that the ledger itself
    chose for a contract call or a jury. A `surety` is the additional bond that the job demands of each member.
    """
    agreement = undrawn.agreement
    record = undrawn.record
    panel = undrawn.panel
    if undrawn.dispute:
        state, panel = seat_jury(state, undrawn, block)
    event = EscrowOpened(
        network=state.network,
        agreement=undrawn.agreement_id,
        job=agreement.job,
        beacon=digest("beacon", block.entropy32, undrawn.agreement_id),
        panel=panel,
        escrow_micro=MicroCredits(undrawn.held_micro),
        height=block.height,
        time_ms=Millis(block.time_ms),
    )
    pool = undrawn.check or (panel.roster if panel else record.roster)
    terms = build_terms(agreement, undrawn.agreement_id, pool, record.prices, event.beacon, undrawn.meter)
    escrow = Escrow(
        terms=terms,
        opened=event,
        job_expires_ms=undrawn.job_expires_ms,
        balance_micro=undrawn.price_micro,
        bond_micro=agreement.bond_micro,
        call=undrawn.call,
        deposit_micro=undrawn.deposit_micro,
        job=undrawn.job,
        beyond_juries=undrawn.beyond_juries,
        dispute=undrawn.dispute,
        surety=undrawn.surety,
        uses=UseReports() if RULES[state.protocol].pays_unfinished_runs else msgspec.UNSET,
    )
    return Done(with_escrow(bind_sureties(state, undrawn, terms.members), escrow), (event,))


def draw_confirmers(state: State, posted: PostedLead, block: BlockContext) -> Done:
    """Fix the order in which the other operators of a check confirm its lead, with the entropy of `block`."""
    escrow = state.escrows[posted.agreement]
    check = escrow.terms.check
    assert check
    event = check.drawn or ConfirmersDrawn(
        network=state.network,
        agreement=posted.agreement,
        lead=posted.lead,
        commitment=posted.commitment,
        beacon=digest("confirmers beacon", block.entropy32, posted.agreement),
        height=block.height,
        time_ms=Millis(block.time_ms),
    )
    terms = msgspec.structs.replace(escrow.terms, check=msgspec.structs.replace(check, drawn=event))
    return Done(with_escrow(state, msgspec.structs.replace(escrow, terms=terms)), (event,))


def draw_pending(state: State, block: BlockContext) -> tuple[State, tuple[Late, ...]]:
    """Run every random choice of providers (for contracts, services and jobs) that waits for the entropy of `block`.
    Return the new state, and the events with the transactions that they respond to.

    A draw that is no longer possible is abandoned: the ledger refunds the money and forgets its first response, so that
    a repeated transaction gets the reason.
    """
    late: list[Late] = []
    for contract, keys in sorted(state.undrawn_panels.items()):
        state = replace(
            state, undrawn_panels=state.undrawn_panels.without(contract), answered=_drop_responses(state, keys)
        )
        with contextlib.suppress(Refusal):
            state, events = select_panel(state, contract, block)
            late += (Late(event, keys) for event in events)
    for key, request in sorted(state.undrawn_services.items(), key=lambda item: item[0]):
        state = replace(
            state, undrawn_services=state.undrawn_services.without(key), answered=_drop_responses(state, [key])
        )
        with contextlib.suppress(Refusal):
            state, events = create_service(state, key, request, block)
            late += (Late(event, (key,)) for event in events)
    for agreement, undrawn in sorted(state.undrawn.items(), key=lambda item: item[0]):
        keys = (undrawn.key,)
        state = replace(state, undrawn=state.undrawn.without(agreement), answered=_drop_responses(state, keys))
        if _is_late(state, undrawn, block.time_ms) or find_uncovered_provider(state, undrawn):
            state = credit_account(state, undrawn.agreement.requester, undrawn.held_micro + undrawn.pledge_micro)
            state = replace(state, jobs=state.jobs.without(undrawn.agreement.job))
        else:
            state, events = draw_members(state, undrawn, block)
            late += (Late(event, keys) for event in events)
    for posted in state.posted_leads:
        state = replace(state, answered=_drop_responses(state, [posted.key]))
        if (escrow := state.escrows.get(posted.agreement)) and escrow.settlement is None:
            state, events = draw_confirmers(state, posted, block)
            late += (Late(event, (posted.key,)) for event in events)
    return replace(state, posted_leads=()), tuple(late)


def _drop_responses(state: State, keys: Iterable[bytes]) -> Table[bytes, Answered]:
    """Return the stored responses without those of `keys`, each a signer's id followed by a transaction's id."""
    answered = state.answered
    for key in keys:
        answered = answered.without(key)
    return answered


def _is_late(state: State, undrawn: Undrawn, now: int) -> bool:
    """Return whether the Unix time `now` is too late for the draw: the job or an offer has expired, or too little time
    is left before the settlement deadline."""
    agreement = undrawn.agreement
    term = term_ms_least(agreement.timeouts, agreement.rounds, state.genesis.windows)
    return now >= min(undrawn.record.expires_ms, undrawn.job_expires_ms) or agreement.settle_by_ms < now + term
