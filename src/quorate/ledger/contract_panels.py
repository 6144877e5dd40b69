"""The panel of a contract: the providers that run its calls. Only the ledger chooses them (docs/adr/contracts.md).

A `DrawPanel` transaction orders the operators at random, using the entropy of its block or, if the genesis requires it,
of the next block (`ledger.escrows.cohort_draw`). The first K (the replica count) with a valid offer run every call.

A draw is a separate transaction, and no other transaction depends on its result. So nobody can drop an unfavourable
draw and try again. A panel lasts for `PANEL_MS`, even if calls fail; `is_redraw_due` lists the exceptions.
"""

from __future__ import annotations

import msgspec

from quorate.cohort.selection import panel_order
from quorate.crypto.digests import digest
from quorate.execute.kinds import agreed_engine
from quorate.ledger.rule import BlockContext, Done, Incoming
from quorate.ledger.state import Account, ContractRecord, Escrow, PanelRecord, State, replace, with_contract
from quorate.ledger.status_codes import Refusal, Status, refuse_if
from quorate.market.offer_fit import unfit_for
from quorate.market.outlier_filter import common_engine, dear_above, no_common_engine
from quorate.market.pricing import call_cost
from quorate.model.agreement import PanelMembers, Roster
from quorate.model.contracts.contract import Contract
from quorate.model.history.ledger_events import PanelDrawn
from quorate.model.offer import Offer
from quorate.model.transaction import DrawPanel, Panel
from quorate.model.units import AMOUNT_MAX, COHORT_MAX, DAY_MS, ROSTER_MAX, Digest, Millis, NodeId
from quorate.verify.methods import method_of

PANEL_MS = DAY_MS
"""How long a panel lasts. Somebody who controls several operators cannot buy another draw within this time."""
NO_PANEL = Panel(members=(), prices=(), engine="", drawn_ms=Millis(0), due=True)


def draw_panel(state: State, call: Incoming[DrawPanel]) -> Done:
    """Draw a new panel for a contract, if one is due. Anybody may request it. Raises Refusal."""
    key = call.value.contract
    now = call.block.time_ms
    record = state.contracts.get(key)
    if record is None:
        raise Refusal(Status.UNKNOWN_CONTRACT, key.hex()[:16])
    before = record.panel.time_ms if record.panel else 0
    refuse_if(call.value.after_ms != before or not is_redraw_due(state, now, record), Status.TOO_EARLY, str(before))
    done = select_panel(state, key, call.block)
    if not state.draws_in_next_block:
        return done
    # This block only checks that there are enough candidates. The next block draws the panel.
    requests = (*(state.undrawn_panels.get(key) or ()), call.signer + call.id)
    return Done(replace(state, undrawn_panels=state.undrawn_panels.put(key, requests)))


def select_panel(state: State, key: Digest, block: BlockContext) -> Done:
    """Draw the panel of contract `key` with the entropy of `block`. Raise Refusal for too few candidates."""
    record = state.contracts[key]
    now = block.time_ms
    beacon = digest("panel", block.entropy32, key)
    candidates = _list_candidates(state, now, record.deployment.contract, beacon)
    offers, engine, cost_max = _filter_eligible(candidates, record, state.rules.engine_at_tie)
    # If there are more operators than fit into the event, the beacon selects those that take part.
    drawn = panel_order((offer.provider for offer in offers), beacon)[:ROSTER_MAX]
    panel = PanelRecord(
        order=drawn[:COHORT_MAX],
        beacon=beacon,
        operators=len(drawn),
        engine=engine,
        cost_max_micro=cost_max,
        time_ms=now,
    )
    event = PanelDrawn(
        network=state.network,
        contract=key,
        beacon=beacon,
        engine=panel.engine,
        candidates=tuple(sorted(drawn)),
        height=block.height,
        time_ms=Millis(now),
    )
    return Done(with_contract(state, key, msgspec.structs.replace(record, panel=panel)), (event,))


def get_quorum_size(record: ContractRecord) -> int:
    """Return how many providers must agree on the result of a call of this contract."""
    proof = record.deployment.proof
    return method_of(proof).least


def is_redraw_due(state: State, now: int, record: ContractRecord) -> bool:
    """Return whether a new panel may be drawn at the Unix time `now`. It may if there is none, if the old one has
    expired, if its members have contradicted each other, or if too few of them still have valid offers."""
    panel = record.panel
    if panel is None or panel.divided or now >= panel.time_ms + PANEL_MS:
        return True
    return len(select_panel_offers(state, now, record)) < get_quorum_size(record)


def mark_panel_divided(state: State, escrow: Escrow) -> State:
    """Record that the members of the contract call in `escrow` contradicted each other, so that a new panel may be
    drawn. Nothing changes for other jobs, or if the panel was already replaced."""
    if escrow.call is None:
        return state
    record = state.contracts[escrow.call.contract]
    drawn_from = escrow.opened.panel
    if record.panel is None or drawn_from is None or record.panel.beacon != drawn_from.beacon:
        return state
    panel = msgspec.structs.replace(record.panel, divided=True)
    return with_contract(state, escrow.call.contract, msgspec.structs.replace(record, panel=panel))


def describe_panel(state: State, now: int, record: ContractRecord) -> Panel:
    """Return the providers and prices for a call at the Unix time `now`, and whether a new panel is due."""
    panel = record.panel
    if panel is None:
        return NO_PANEL
    offers = select_panel_offers(state, now, record)
    return Panel(
        members=tuple(offer.provider for offer in offers),
        prices=tuple(offer.prices for offer in offers),
        engine=panel.engine,
        drawn_ms=Millis(panel.time_ms),
        due=is_redraw_due(state, now, record),
    )


def select_panel_offers(state: State, now: int, record: ContractRecord) -> tuple[Offer, ...]:
    """Return the offers of the providers that run a contract's next call: the first K of its drawn providers (its
    panel) with a valid, affordable offer, where K is its number of replicas.

    There are fewer if the panel is exhausted, or if some of these K now run another engine. Nobody replaces such a
    member; otherwise those who do not upgrade would eventually get every position.

    `now` is in Unix milliseconds.
    """
    panel = record.panel
    contract = record.deployment.contract
    if panel is None:
        return ()
    offers: list[Offer] = []
    for provider in panel.order:
        offer = _find_fitting_offer(state, now, provider, contract)
        if offer is not None and call_cost(offer.prices, contract) <= panel.cost_max_micro:
            offers.append(offer)
        if len(offers) == record.deployment.proof.replicas:
            break
    return tuple(offer for offer in offers if agreed_engine(contract.kind, offer.engine) == panel.engine)


def build_panel_evidence(record: ContractRecord, roster: Roster) -> PanelMembers:
    """Return what a reader of a receipt needs to check that the providers of a contract call (`roster`) were drawn
    fairly: the random value of the draw, and the providers that were skipped.
    """
    panel = record.panel
    assert panel is not None
    members = frozenset(entry.provider for entry in roster.entries)
    last = max(panel.order.index(member) for member in members)
    passed_over = tuple(provider for provider in panel.order[:last] if provider not in members)
    return PanelMembers(
        roster=roster,
        passed_over=passed_over,
        beacon=panel.beacon,
        operators=panel.operators,
        drawn_ms=Millis(panel.time_ms),
    )


def is_absent(account: Account, now: int) -> bool:
    """Return whether the provider has left a roll call (a liveness check) unanswered past its deadline."""
    return 0 < account.answer_by_ms < now


def _find_fitting_offer(state: State, now: int, provider: NodeId, contract: Contract) -> Offer | None:
    """Return the provider's newest offer that can run the contract, or None if it has none or is absent."""
    account = state.accounts[provider]
    if is_absent(account, now):
        return None
    offers = (state.offers[key] for key in reversed(account.offers))
    return next((offer for offer in offers if _fits_contract(offer, now, contract)), None)


def _fits_contract(offer: Offer, now: int, contract: Contract) -> bool:
    """Return whether the offer fits the contract. Only the contract's declaration counts, not a caller's options.

    Providers with simulated parts never fit, because a call moves other people's money.
    """
    program = contract.called()
    fast_enough = offer.fuel_max >= contract.cycles_by_default
    large_enough = offer.memory_bytes_max >= contract.max_memory_bytes
    alive = offer.expires_ms > now and not offer.simulated
    return alive and fast_enough and large_enough and not unfit_for(offer, program)


def _list_candidates(state: State, now: int, contract: Contract, beacon: Digest) -> list[Offer]:
    """Return one offer that can run the contract from each operator, however many nodes it has.

    `beacon` chooses the node, in a draw that is separate from the order of the providers. With one draw for both, an
    operator with many nodes would usually come first.
    """
    fitting = (
        _find_fitting_offer(state, now, provider, contract) for provider, item in state.accounts.items() if item.offers
    )
    offers = {offer.provider: offer for offer in fitting if offer is not None}
    chosen: dict[str, Offer] = {}
    for provider in panel_order(offers, digest("panel-node", beacon)):
        chosen.setdefault(state.accounts[provider].operator, offers[provider])
    return list(chosen.values())


def _filter_eligible(offers: list[Offer], record: ContractRecord, at_tie: str) -> tuple[list[Offer], str, int]:
    """Return the offers that may be drawn to run a contract, their common execution engine, and the highest price of a
    call from now on, in micro-credits. `at_tie` names the engine that is accepted even if only half of the operators
    run it.

    `offers` has one offer per operator. Price outliers are removed, so that one operator cannot make a contract too
    expensive to use. So are offers on a minority engine, because engines count cycles differently. At least half of
    `offers` remain. Raise Refusal if these are too few, or if there is no common engine.
    """
    contract = record.deployment.contract
    least = get_quorum_size(record)
    cost_max = dear_above(call_cost(offer.prices, contract) for offer in offers) if offers else 0
    cost_max = min(cost_max, AMOUNT_MAX)  # nobody can pay more, and a snapshot has only 64 bits for a number
    cheap = [offer for offer in offers if call_cost(offer.prices, contract) <= cost_max]
    refuse_if(len(cheap) < least, Status.PANEL_TOO_SMALL, f"{len(cheap)} operators, {least} must agree")
    offered = [(offer.provider, agreed_engine(contract.kind, offer.engine)) for offer in cheap]
    engine = common_engine(offered, operators=len(offers), at_tie=at_tie)
    if engine is None:
        raise Refusal(Status.PANEL_TOO_SMALL, no_common_engine(offered, len(offers)))
    same = [offer for offer, (_, own) in zip(cheap, offered, strict=True) if own == engine]
    refuse_if(len(same) < least, Status.PANEL_TOO_SMALL, f"{len(same)} operators run {engine}, {least} must agree")
    return same, engine, cost_max
