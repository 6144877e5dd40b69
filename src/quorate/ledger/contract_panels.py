"""The panel of a contract: the providers that run its calls. Only the ledger chooses them (docs/adr/0045).

    DrawPanel ──▶ an order of operators, by the entropy of that block ──▶ the first K that stand run every call

A draw is a transaction of its own, and no other transaction depends on its result. So nobody can drop a bad draw and
try again. If the genesis says so, the entropy is that of the next block (`ledger.cohort_draw`). A panel stays for
`PANEL_MS`, whatever happens to calls in the meantime.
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
from quorate.model.contract import Contract
from quorate.model.ledger_events import PanelDrawn
from quorate.model.offer import Offer
from quorate.model.transaction import DrawPanel, Panel
from quorate.model.units import AMOUNT_MAX, COHORT_MAX, DAY_MS, ROSTER_MAX, Digest, Millis, NodeId
from quorate.verify.methods import method_of

PANEL_MS = DAY_MS
"""How long a panel stays. Somebody who controls several operators gets only one draw in this time, whatever they
pay."""
NO_PANEL = Panel(members=(), prices=(), engine="", drawn_ms=Millis(0), due=True)


def draw_panel(state: State, call: Incoming[DrawPanel]) -> Done:
    """Draws a new panel for a contract, if one is due. Anybody may ask for it."""
    key, now = call.value.contract, call.block.time_ms
    record = state.contracts.get(key)
    if record is None:
        raise Refusal(Status.UNKNOWN_CONTRACT, key.hex()[:16])
    before = record.panel.time_ms if record.panel else 0
    refuse_if(call.value.after_ms != before or not is_due(state, now, record), Status.TOO_EARLY, str(before))
    done = drawn_panel(state, key, call.block)
    if not state.genesis.draw_blocks:
        return done
    # This block only shows that there are enough members. The next one draws them.
    asked = (*(state.undrawn_panels.get(key) or ()), call.signer + call.id)
    return Done(replace(state, undrawn_panels=state.undrawn_panels.put(key, asked)))


def drawn_panel(state: State, key: Digest, block: BlockContext) -> Done:
    """Draws a panel with the entropy of `block`. Raises Refusal if there are not enough members."""
    record, now = state.contracts[key], block.time_ms
    beacon = digest("panel", block.entropy32, key)
    candidates = _candidates(state, now, record.deployment.contract, beacon)
    offers, engine, cost_max = _eligible(candidates, record, state.rules.engine_at_tie)
    # Of more operators than the event has room for, the beacon decides who is in the draw.
    drawn = panel_order((offer.provider for offer in offers), beacon)[:ROSTER_MAX]
    panel = PanelRecord(drawn[:COHORT_MAX], beacon, len(drawn), engine, cost_max, now)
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


def least_of(record: ContractRecord) -> int:
    """How many members of a call must agree."""
    proof = record.deployment.proof
    return method_of(proof).least


def is_due(state: State, now: int, record: ContractRecord) -> bool:
    """Whether a new panel may be drawn. It may if there is none, if the old one is too old, if its members have
    contradicted each other, or if too few of them still have valid offers."""
    panel = record.panel
    if panel is None or panel.divided or now >= panel.time_ms + PANEL_MS:
        return True
    return len(members_of(state, now, record)) < least_of(record)


def with_divided_panel(state: State, escrow: Escrow) -> State:
    """Marks the panel of a call whose members contradicted each other, so that it may be replaced."""
    if escrow.call is None:
        return state
    record = state.contracts[escrow.call.contract]
    drawn_from = escrow.opened.panel
    if record.panel is None or drawn_from is None or record.panel.beacon != drawn_from.beacon:
        return state
    panel = msgspec.structs.replace(record.panel, divided=True)
    return with_contract(state, escrow.call.contract, msgspec.structs.replace(record, panel=panel))


def panel_of(state: State, now: int, record: ContractRecord) -> Panel:
    """The panel, as the ledger shows it to somebody who wants to call the contract."""
    panel = record.panel
    if panel is None:
        return NO_PANEL
    offers = members_of(state, now, record)
    return Panel(
        members=tuple(offer.provider for offer in offers),
        prices=tuple(offer.prices for offer in offers),
        engine=panel.engine,
        drawn_ms=Millis(panel.time_ms),
        due=is_due(state, now, record),
    )


def members_of(state: State, now: int, record: ContractRecord) -> tuple[Offer, ...]:
    """The offers for the next call: those of the first K members of the panel that still have a valid offer. Fewer if
    there are no more, or if some of these K run another engine now. Nobody takes the place of such a member: otherwise
    those who do not upgrade would get all places in the end."""
    panel, contract = record.panel, record.deployment.contract
    if panel is None:
        return ()
    found: list[Offer] = []
    for provider in panel.order:
        offer = _standing(state, now, provider, contract)
        if offer is not None and call_cost(offer.prices, contract) <= panel.cost_max_micro:
            found.append(offer)
        if len(found) == record.deployment.proof.replicas:
            break
    return tuple(offer for offer in found if agreed_engine(contract.kind, offer.engine) == panel.engine)


def shown(record: ContractRecord, roster: Roster) -> PanelMembers:
    """The part of the panel that readers of a receipt need to check the places of the members with the beacon."""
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
    """Whether the account missed a roll call."""
    return 0 < account.answer_by_ms < now


def _standing(state: State, now: int, provider: NodeId, contract: Contract) -> Offer | None:
    """The newest offer of `provider` that fits the contract."""
    account = state.accounts[provider]
    if is_absent(account, now):
        return None
    offers = (state.offers[key] for key in reversed(account.offers))
    return next((offer for offer in offers if _fits(offer, now, contract)), None)


def _fits(offer: Offer, now: int, contract: Contract) -> bool:
    """Whether the offer fits the contract. Only the contract's declaration counts, not the wishes of a caller.
    Providers with simulated parts never fit, because a call moves what belongs to others."""
    program = contract.called()
    fast_enough = offer.fuel_max >= contract.cycles_by_default
    large_enough = offer.memory_bytes_max >= contract.max_memory_bytes
    alive = offer.expires_ms > now and not offer.simulated
    return alive and fast_enough and large_enough and not unfit_for(offer, program)


def _candidates(state: State, now: int, contract: Contract, beacon: Digest) -> list[Offer]:
    """One offer of each operator, however many nodes it has. The beacon chooses the node. This is a separate draw from
    the order of the panel: with one draw for both, an operator with many nodes would usually come first."""
    standing = (_standing(state, now, provider, contract) for provider, item in state.accounts.items() if item.offers)
    offers = {offer.provider: offer for offer in standing if offer is not None}
    chosen: dict[str, Offer] = {}
    for provider in panel_order(offers, digest("panel-node", beacon)):
        chosen.setdefault(state.accounts[provider].operator, offers[provider])
    return list(chosen.values())


def _eligible(offers: list[Offer], record: ContractRecord, at_tie: str) -> tuple[list[Offer], str, int]:
    """The offers that may be drawn, their engine, and the highest price that is allowed from now on. `offers` has one
    of each operator. Removes offers that are much too expensive, so that one operator cannot make a contract too
    expensive to use, and those on another engine than most, because engines count cycles differently. What remains is
    at least half of `offers`. Raises Refusal if these are too few, or if there is no common engine."""
    contract, least = record.deployment.contract, least_of(record)
    cost_max = dear_above(call_cost(offer.prices, contract) for offer in offers) if offers else 0
    cost_max = min(cost_max, AMOUNT_MAX)  # nobody can pay more, and a snapshot has only 64 bits for a number
    cheap = [offer for offer in offers if call_cost(offer.prices, contract) <= cost_max]
    refuse_if(len(cheap) < least, Status.PANEL_TOO_SMALL, f"{len(cheap)} operators, {least} must agree")
    offered = [(offer.provider, agreed_engine(contract.kind, offer.engine)) for offer in cheap]
    engine = common_engine(offered, len(offers), at_tie)
    if engine is None:
        raise Refusal(Status.PANEL_TOO_SMALL, no_common_engine(offered, len(offers)))
    same = [offer for offer, (_, own) in zip(cheap, offered, strict=True) if own == engine]
    refuse_if(len(same) < least, Status.PANEL_TOO_SMALL, f"{len(same)} operators run {engine}, {least} must agree")
    return same, engine, cost_max
