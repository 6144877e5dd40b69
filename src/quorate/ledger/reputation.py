"""The published score of an operator: an integer from 0 to 10,000. Anyone can recompute it from the ledger's events.

All machines of an operator share it, so a new machine inherits it and a new key gains nothing. Everyone starts at 500.

    agreed                 adds 1/64 of the distance to 10,000, rounded up
    absent, for one hour   takes 1/16, rounded up, but never goes below the minimum for offers, so it can return
    withheld               halves it
    refuted, equivocated   set it to 0
    restored               sets it to what it would be without a refutation that an appeal has overturned

Dissent and attempts without a quorum change nothing, because they prove no misbehaviour (R7).
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from quorate.ledger.stakes import stake_due_ms
from quorate.ledger.state import NO_UPTIME, LostScore, State, replace, with_account, withdraw_offers
from quorate.model.dispute import Refuted
from quorate.model.history.ledger_events import Absent, Slashed
from quorate.model.network import SCORE_AT_START
from quorate.model.network_membership import UNINVITED
from quorate.model.serialization.codec import type_tag
from quorate.model.settlement import ReputationEvent, Settlement
from quorate.model.units import JobId, NodeId

SCORE_MAX = 10_000
AGREED_SHARE = 64  # this and the next are divisors, as in 1/64 and 1/16 above
ABSENT_SHARE = 16
SCORING: Mapping[str, type[Settlement | Slashed | Absent | Refuted]] = {
    type_tag(kind): kind for kind in (Settlement, Slashed, Absent, Refuted)
}
"""The events that change scores, by their type tags."""


def compute_next_score(score: int, kind: str, gate: int) -> int:
    """Return an operator's reputation score (0 to 10,000) after an event of this `kind`, such as "agreed" or "absent".
    `gate` is the minimum score for offering work; absence alone never takes a score below it.
    """
    if kind == "agreed":
        return score + -(-(SCORE_MAX - score) // AGREED_SHARE)
    if kind == "absent":
        return max(min(score, gate), score + score // -ABSENT_SHARE)
    if kind == "withheld":
        return score // 2
    return 0 if kind in ("refuted", "equivocated") else score


def get_score_key(account: NodeId, operator: str) -> str:
    """Return the key under which the account's score is stored: usually its operator.

    Uninvited members share one operator without knowing each other, so each has its own score. So does an account
    without an operator.
    """
    return operator if operator and operator != UNINVITED else account.hex()


def get_score(state: State, key: NodeId) -> int:
    """Return the reputation score of account `key`, from 0 to 10,000."""
    score = state.scores.get(get_score_key(key, state.accounts[key].operator))
    return SCORE_AT_START if score is None else score


def update_scores(state: State, events: tuple[ReputationEvent, ...]) -> State:
    """Apply `events` to the scores. Withdraw the offers of an operator that falls below the network's minimum."""
    gate = state.genesis.reputation_gate
    for event in events:
        name = get_score_key(event.account, state.accounts[event.account].operator)
        before = get_score(state, event.account)
        score = compute_next_score(before, event.kind, gate)
        if score != before:
            state = replace(state, scores=state.scores.put(name, score))
        # Scores that an appeal may restore follow the same events, so that an appeal erases only the refutation.
        if event.kind != "refuted" and (lost := state.lost_scores.get(name)):
            later = (
                msgspec.structs.replace(entry, score=compute_next_score(entry.score, event.kind, gate))
                for entry in lost
            )
            state = replace(state, lost_scores=state.lost_scores.put(name, tuple(later)))
        if score < gate <= before:
            for key in sorted(
                key for key, entry in state.accounts.items() if get_score_key(key, entry.operator) == name
            ):
                state = withdraw_unbacked_offers(state, key)
    return state


def apply_refutation(state: State, key: NodeId, job: JobId) -> State:
    """Set the reputation score of provider `key` to 0 because a jury overturned its result for `job`, and remember the
    old score for an appeal.
    """
    name = get_score_key(key, state.accounts[key].operator)
    lost = LostScore(job=job, score=get_score(state, key), until_ms=stake_due_ms(state.genesis, state.time_ms))
    state = replace(state, lost_scores=state.lost_scores.put(name, (*(state.lost_scores.get(name) or ()), lost)))
    return update_scores(state, (ReputationEvent(key, "refuted"),))


def undo_refutation(state: State, key: NodeId, job: JobId) -> State:
    """Restore the reputation score that provider `key` lost when a jury overturned its result for `job`, after a
    successful appeal. All that has happened to the score before and since still counts.
    """
    name = get_score_key(key, state.accounts[key].operator)
    lost = list(state.lost_scores.get(name) or ())
    place = next((place for place, entry in enumerate(lost) if entry.job == job), None)
    if place is None:
        return state
    score = lost.pop(place).score
    if place < len(lost):  # a later refutation still applies, and now holds this score for its own appeal
        lost[place] = msgspec.structs.replace(lost[place], score=score)
    else:
        state = replace(state, scores=state.scores.put(name, score))
    table = state.lost_scores.put(name, tuple(lost)) if lost else state.lost_scores.without(name)
    return replace(state, lost_scores=table)


def withdraw_unbacked_offers(state: State, key: NodeId) -> State:
    """Withdraw an account's offers and uptime promise if its score, or its stake not locked for jobs, is too low."""
    account = state.accounts[key]
    genesis = state.genesis
    unbound = account.stake_micro - account.bound_micro(state.time_ms)
    backed = unbound >= genesis.bond_micro and get_score(state, key) >= genesis.reputation_gate
    if backed or not account.offers:
        return state
    state = with_account(state, key, uptime=NO_UPTIME)
    return withdraw_offers(state, key, max(state.offers[offer].issued_ms for offer in account.offers))
