"""Lies of an operator or an owner in the gates `check_range`, `rank` and `permute`. All seeds are fixed."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import product
from random import Random
from typing import Any

import numpy as np
import pytest
from tests.support.shares.share_liars import Liar, Messages, adding, letter, moved, once
from tests.support.shares.share_runs import SEED, Listener, ends_of, inputs_for, plan_of, secrets_of, signed
from tests.unit.mpc.test_attacks import PRODUCT, at_round, opened, reasons, steps

from quorate.model.job_parts.mpc_plan import Plan, PlanInput
from quorate.model.shares.mpc_session import PLACES
from quorate.mpc import cheat_detection, dealer, field, local_parties, shuffle
from quorate.mpc.failures import OutOfRange
from quorate.mpc.field import Residues
from quorate.mpc.plans.checker import check
from quorate.mpc.plans.circuit import PRIMES
from quorate.mpc.rounds import Exchange, Peers, PendingShare
from quorate.mpc.sharing import Noise, split

ROWS = 3
SHARES = split(np.array([[30], [40], [50]]), 3, 2, SEED)
RESHARE = Peers.reshare
FIRST_TURN, LAST_TURN, FIRST_COIN, LAST_COIN = 1, 3, 5, 8
"""The rounds of `checked_shuffle`."""
GATES = {
    "check_range": (PlanInput((ROWS,), 3, 9), [("check_range", (0,))]),
    "rank": (signed(4, ROWS), [("rank", (0,))]),  # four bits take two passes
    "permute": (signed(1, ROWS), [("rank", (0,)), ("permute", (2, 1), 0)]),
    "inverse": (signed(1, ROWS), [("rank", (0,)), ("permute", (2, 1), 1)]),
}


def falsify_reshares(monkeypatch: pytest.MonkeyPatch, liar: int, errors: Mapping[int, tuple[int, int]]) -> None:
    """By round, `errors` has a word and what the liar adds to it. Its shares stay on a line, unlike with a raw lie."""

    def reshare(peers: Peers, local: Residues) -> PendingShare:
        if peers.place == liar and peers.rounds in errors:
            (word, error), local = errors[peers.rounds], local.copy()
            lane, at = divmod(word, local.shape[1])
            local[lane, at] = (int(local[lane, at]) + error) % PRIMES[lane]
        return RESHARE(peers, local)

    monkeypatch.setattr(Peers, "reshare", reshare)


def altering(number: int, peer: int, word: int) -> Liar:
    def lie(plan: Plan, place: int, exchange: Exchange, messages: Messages) -> Messages:
        return exchange({**messages, peer: moved(messages[peer], [0] * word + [1])})

    return once(at_round(number), lie)


@pytest.mark.slow
@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("primes", [1, 2])
@pytest.mark.parametrize("gate", GATES)
def test_every_altered_message_stops_the_party_that_gets_it(
    gate: str, primes: int, place: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, gates = GATES[gate]
    plan, honest, dice = plan_of([first, signed(32 * primes, ROWS, 2)], *gates), Listener(), Random(place)
    inputs = inputs_for(plan)
    assert check(plan).primes == primes
    assert reasons(ends_of(plan, inputs, {place: honest})) == {"finished"}
    for number, said in enumerate(honest.said):
        for peer in (peer for peer in said if said[peer]):
            word = dice.randrange(len(said[peer]) // 8)
            ends = ends_of(plan, inputs, {place: altering(number, peer, word)})
            assert ends[peer].reason in ("product", "opening", "shares"), number
            assert "range" not in reasons(ends, place), "an honest owner would be named"
            if letter(said) == "p":
                with monkeypatch.context() as patch:
                    falsify_reshares(patch, place, {number: (word, 1)})
                    assert reasons(ends_of(plan, inputs), place) == {"product"}, number


def shuffle_once(peers: Peers) -> None:
    shuffle._shuffle(peers, SHARES[peers.place][:1], [shuffle._draw_turn(peers, absent, ROWS) for absent in PLACES])


def checked_shuffle(peers: Peers) -> Any:
    shuffle_once(peers)
    return cheat_detection.check(peers, [])


def test_an_error_is_added_in_one_turn_and_removed_in_a_later_one(monkeypatch: pytest.MonkeyPatch) -> None:
    def only_the_last_turn(peers: Peers) -> Any:
        shuffle_once(peers)
        del peers.unchecked[1:-1]
        return cheat_detection.check(peers, [])

    def verdicts(script: Any) -> list[str]:
        found = []
        for guess in range(ROWS):
            falsify_reshares(monkeypatch, 2, {FIRST_TURN: (0, 1), LAST_TURN: (2 * guess, -1)})
            found += reasons(steps(script))
        return sorted(found)

    assert verdicts(checked_shuffle) == ["product"] * ROWS
    assert verdicts(only_the_last_turn) == ["finished", "product", "product"]


def test_a_failed_check_does_not_show_where_a_shuffle_moved_the_error(monkeypatch: pytest.MonkeyPatch) -> None:
    """`move_back` reuses a permutation after the positions were opened under it, so that would reveal a row's rank."""

    def find_paths() -> list[tuple[int, int]]:
        listener, liar = Listener(), adding([0, -1], at_round(FIRST_TURN), lanes=1)  # in the tag of row 0
        assert reasons(steps(checked_shuffle, lambda *given: listener(PRODUCT, 2, liar(*given)))) == {"product"}
        weights, last = (Noise(field.to_bytes(opened(listener.heard[at])), "coin") for at in (FIRST_COIN, LAST_COIN))
        third, second, first = (
            weights.residues(1, ROWS)[0].astype(object) * int(weights.residues(1, 1)[0, 0]) for _ in PLACES
        )
        t, error = int(last.residues(1, 1)[0, 0]), int(opened(listener.heard[-1])[0, 0])
        paths = product(range(ROWS), repeat=2)
        return [(j, k) for j, k in paths if t * (first[0] + second[j] + third[k]) % PRIMES[0] == error]

    assert find_paths() == []
    monkeypatch.setattr(cheat_detection, "_blind", lambda peers, error: error)
    assert len(find_paths()) == 1


def test_equal_sorting_keys_are_drawn_again(monkeypatch: pytest.MonkeyPatch) -> None:
    draws = iter([[5, 1, 5], [7, 9, 2]])
    monkeypatch.setattr(Noise, "words", lambda *_: np.array(next(draws), np.uint64))
    assert Peers(1, dict.fromkeys((2, 3), SEED), dict).draw_order(2, 3).tolist() == [2, 0, 1]


# The primes differ by 30. So 80 and 20 make the integer 50 plus or minus the first prime, which a mask covers.
@pytest.mark.parametrize("second", [51, 80, 20])
def test_an_owner_shares_different_numbers_in_the_two_primes(second: int) -> None:
    plan = plan_of([PlanInput((2,), 0, 1000)] * 2, ("check_range", (0,)), ("check_range", (1,)))
    one, other = (dealer.deal(plan, [np.array([1, 2]), np.array([3, value])], SEED) for value in (50, second))
    parts = [a[: len(a) // 2] + b[len(b) // 2 :] for a, b in zip(one, other, strict=True)]
    ends = local_parties.run_three(plan, parts, secrets_of())
    assert [(type(end), end.input_number) for end in ends.values()] == [(OutOfRange, 1)] * 3
