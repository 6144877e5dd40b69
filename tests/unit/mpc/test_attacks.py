"""Each attack runs twice. It fails against the real party, and it succeeds after the test has removed the defence."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import permutations
from pathlib import Path
from queue import SimpleQueue
from typing import Any

import numpy as np
import pytest
from tests.support.long_mode import LONG
from tests.support.repository import ROOT, SOURCE
from tests.support.shares import share_liars as liars
from tests.support.shares.share_liars import LIARS, Messages, adding, moved, once
from tests.support.shares.share_runs import SEED, Listener, ends_of, inputs_for, outputs_of, plan_of, secrets_of, signed

from quorate.model.job_parts.mpc_plan import Plan
from quorate.model.shares.mpc_session import PLACES
from quorate.mpc import cheat_detection, dealer, field, local_parties, party, rounds
from quorate.mpc.failures import Abort, NoHonestPair
from quorate.mpc.field import Residues
from quorate.mpc.plans.circuit import PRIMES
from quorate.mpc.rounds import CheckedShare, Exchange, Factors, Peers, shifted
from quorate.mpc.sharing import Noise, join, split, value_at

X, Y = np.array([3, -4, 5]), np.array([700, 80, -9])
PRODUCT = plan_of([signed(12, 3)] * 2, ("multiply", (0, 1)))
SUM = plan_of([signed(12, 3)] * 2, ("add", (0, 1)))
LARGER = plan_of([signed(12, 3)] * 2, ("multiply", (0, 1)), ("maximum", (2, 0)))
SHARES = split(X, 3, 2, SEED)


def reasons(ends: dict[int, Any], liar: int = 2) -> set[str]:
    return {end.reason if isinstance(end, Abort) else "finished" for place, end in ends.items() if place != liar}


def steps(script: Callable[[Peers], Any], liar: liars.Liar | None = None, attempt: int = 0) -> dict[int, Any]:
    """Three parties do single steps of the protocol, without a plan. Place 2 lies."""
    lines = {pair: SimpleQueue() for pair in permutations(PLACES, 2)}

    def one(place: int) -> Any:
        secrets = {sum(pair) - place: secret for pair, secret in secrets_of(attempt).items() if place in pair}
        exchange = local_parties._exchange_of(lines, place)
        try:
            return script(Peers(place, secrets, liar(PRODUCT, 2, exchange) if liar and place == 2 else exchange))
        except Abort as abort:
            return abort
        finally:
            for peer in secrets:
                lines[place, peer].put(None)

    with ThreadPoolExecutor(3) as pool:
        return dict(zip(PLACES, pool.map(one, PLACES), strict=True))


def of_the_honest(ends: dict[int, Residues]) -> list[int]:
    return join({1: ends[1], 3: ends[3]}, 2).tolist()


def checked_squares(peers: Peers) -> Residues:
    x = SHARES[peers.place][:1]
    return cheat_detection.check(peers, peers.multiply([Factors("multiply", x, x)]))[0].residues


def opened(shares: Messages, lanes: int = 1) -> Residues:
    return value_at({at: np.frombuffer(share, field.WORD).reshape(lanes, -1) for at, share in shares.items()}, 0)


def at_round(number: int) -> liars.Moment:
    return lambda _, letters: len(letters) == number + 1


def remove_product_check(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cheat_detection, "_error", lambda peers, claim: np.zeros(1))


def remove_third_share(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rounds, "fits", lambda *_: True)


@pytest.mark.slow
@pytest.mark.parametrize("name", LIARS)
def test_every_liar_stops_both_honest_parties_from_every_place(name: str) -> None:
    found_by = "product" if name in ("additive_error", "trap_a", "trap_b") else "opening"
    for place in PLACES:
        assert reasons(ends_of(LARGER, [X, Y], {place: LIARS[name]}), place) - {"gone"} == {found_by}


def test_a_consistent_additive_error(monkeypatch: pytest.MonkeyPatch) -> None:
    liar = {2: LIARS["additive_error"]}
    assert reasons(ends_of(PRODUCT, [X, Y], liar)) == {"product"}
    remove_product_check(monkeypatch)
    assert outputs_of(PRODUCT, ends_of(PRODUCT, [X, Y], liar)) == [[2101, -320, -45]]


@pytest.mark.slow
@pytest.mark.parametrize("operation", ["multiply", "dot", "matmul"])
@pytest.mark.parametrize("errors", [[1, -1], [PRIMES[0]], [0] * 46 + [PRIMES[1]]], ids=["cancel", "second", "first"])
def test_errors_that_cancel_or_touch_only_one_prime(operation: str, errors: list[int]) -> None:
    plan = plan_of([signed(40, 47, 47)] * 2, (operation, (0, 1)))
    assert reasons(ends_of(plan, inputs_for(plan), {2: adding(errors)})) == {"product"}


def test_an_inconsistent_resharing(monkeypatch: pytest.MonkeyPatch) -> None:
    assert reasons(steps(checked_squares, LIARS["inconsistent_resharing"])) == {"opening"}
    remove_product_check(monkeypatch)
    assert of_the_honest(steps(checked_squares, LIARS["inconsistent_resharing"]))[0] != 9


def test_different_shares_to_two_peers(monkeypatch: pytest.MonkeyPatch) -> None:
    def script(peers: Peers) -> list[int]:
        return field.to_integers(peers.open(CheckedShare(SHARES[peers.place][:1]))).tolist()

    liar = once(at_round(0), liars.to_one)
    assert steps(script, liar)[1].reason == "opening"
    remove_third_share(monkeypatch)
    ends = steps(script, liar)
    assert (ends[1], ends[3]) == ([2, -4, 5], [3, -4, 5])


def test_a_lie_in_a_masked_opening(monkeypatch: pytest.MonkeyPatch) -> None:
    def script(peers: Peers) -> Residues:
        return shifted(peers, *peers.open_masked([CheckedShare(SHARES[peers.place])], [12]), 0, 2).residues

    liar = once(at_round(0), liars.to_both)
    assert of_the_honest(steps(script)) == X.tolist()
    assert reasons(steps(script, liar)) == {"opening"}
    remove_third_share(monkeypatch)
    assert of_the_honest(steps(script, liar)) != X.tolist()


def test_trap_a_a_large_error_lifts_a_secret_above_its_mask(monkeypatch: pytest.MonkeyPatch) -> None:
    plan = plan_of([signed(12, 3)] * 2, ("multiply", (0, 0)), ("multiply", (2, 1)), ("shift", (3,), 4))

    def guesses() -> list[int]:
        listener = Listener()
        ends = ends_of(plan, [X, Y], {2: lambda *given: listener(plan, 2, LIARS["trap_a"](*given))})
        assert reasons(ends) == {"product"}  # a late check finds the lie too, but too late
        openings = [opened(heard, 2) for heard in listener.heard if liars.letter(heard) == "o"]
        return [field.to_naturals(value)[0] // liars.TRAP_A_ERROR for value in openings]

    def only_at_the_end(peers: Peers, shares: list) -> list:
        return cheat_detection.check(peers, shares) if peers.unchecked[-1][0].kind == "matmul" else shares

    assert Y[0] not in guesses()
    monkeypatch.setattr(party, "check", only_at_the_end)
    assert Y[0] in guesses()


def test_trap_b_a_mask_of_products_is_forced_to_a_known_value(monkeypatch: pytest.MonkeyPatch) -> None:
    width, half = 58, field.ratio(1, 2)
    bits = {pair: Noise(secret, "bits").words(width, 1)[None] for pair, secret in secrets_of().items()}
    # The liar knows two of the three bits. Its error makes their xor 1/2, and 1/2 xor anything is 1/2.
    liar = adding([(int(bit) - half) * half for bit in (bits[1, 2] ^ bits[2, 3])[0]])

    def guess(peers: Peers) -> int:
        (masked,) = peers.open_masked([CheckedShare(SHARES[peers.place][:1, :1])], [8])
        return (masked.opened[0] - 128 - half * (2**width - 1)) % PRIMES[0]

    def mask_of_products(peers: Peers, _: object) -> Residues:
        mask, *others = (
            field.combine((peers.pair_weight(sum(pair) - peers.place) if peers.place in pair else 0, bits[pair]))
            for pair in ((1, 2), (2, 3), (1, 3))
        )
        for bit in others:
            (both,) = peers.multiply([Factors("multiply", mask, bit)])
            mask = field.combine((1, mask), (1, bit), (-2, both.residues))
        return field.dot(mask, field.of_integers(1 << np.arange(width), 1))

    assert steps(guess, liar)[2] == steps(guess)[2] != X[0]
    monkeypatch.setattr(Peers, "sum_of_parts", mask_of_products)
    assert steps(guess, liar)[2] == X[0] != steps(guess)[2]


@pytest.mark.parametrize("bits", [3, 14, 15, 69])
def test_the_part_of_a_mask_that_a_party_lacks_is_50_bits_wider_and_never_repeats(bits: int) -> None:
    def unknown_parts(peers: Peers) -> list[int]:
        zeros = CheckedShare(np.zeros((2, 50), np.uint64))
        masked = [*peers.open_masked([zeros, zeros], [bits, bits]), *peers.open_masked([zeros], [bits])]
        return [part for each in masked for part in each.opened - sum(each.parts.values()) - 2 ** (bits - 1)]

    for parts in steps(unknown_parts).values():
        assert (len(set(parts)), max(parts).bit_length()) == (150, bits + 50)


def errors_that_cancel(shares_of_coin: Messages) -> list[int]:
    first, second = Noise(field.to_bytes(opened(shares_of_coin)), "coin").residues(1, 2)[0].tolist()
    return [second, -first]


def test_secrets_of_an_earlier_attempt_tell_the_coins() -> None:
    earlier = Listener()
    steps(checked_squares, earlier, attempt=0)
    liar = adding(errors_that_cancel(earlier.heard[2]))
    assert reasons(steps(checked_squares, liar, attempt=1)) == {"product"}
    assert of_the_honest(steps(checked_squares, liar, attempt=0)) != (X * X).tolist()


def test_a_product_is_held_back_until_the_other_peer_has_sent_the_coin(monkeypatch: pytest.MonkeyPatch) -> None:
    def attack() -> dict[int, Any]:
        rehearsal = Listener()
        steps(checked_squares, rehearsal)
        own = rehearsal.said[1][3]  # its second message follows from its own secrets, so it may know that

        def liar(plan: Plan, place: int, exchange: Exchange) -> Exchange:
            early = [exchange({3: b""}), exchange({3: own})]
            errors = errors_that_cancel({2: own, **early[1]}) if own else [1, -1]
            return adding(errors)(plan, 2, lambda to: early.pop(0) | exchange({1: to[1]}) if early else exchange(to))

        return steps(checked_squares, liar)

    def coin_at_once(peers: Peers) -> Noise:
        return Noise(field.to_bytes(peers.open(CheckedShare(peers.random(1, 4)))), "coin")

    assert reasons(attack()) == {"product"}
    monkeypatch.setattr(Peers, "coin", coin_at_once)
    assert of_the_honest(attack()) != (X * X).tolist()


@pytest.mark.parametrize(("plan", "right"), [(PRODUCT, X * Y), (SUM, X + Y)], ids=["product", "sum"])
def test_a_wrong_share_of_the_result(plan: Plan, right: np.ndarray, monkeypatch: pytest.MonkeyPatch) -> None:
    results = {place: end.result for place, end in ends_of(plan, [X, Y]).items()}
    for liar, other, third in permutations(PLACES):
        pair = dealer.join(plan, SEED, {other: results[other], third: results[third]})
        assert (pair.outputs[0].tolist(), pair.wrong) == (right.tolist(), ())
        for lie in (moved(results[liar], [1, -1]), results[other], b"", b"\xff" * len(results[liar])):
            joined = dealer.join(plan, SEED, results | {liar: lie})
            assert (joined.outputs[0].tolist(), joined.wrong) == (right.tolist(), (liar,))
            with pytest.raises(NoHonestPair):
                dealer.join(plan, SEED, {liar: lie, other: results[other]})
    monkeypatch.setattr(dealer, "compare_digest", lambda *_: True)
    assert dealer.join(plan, SEED, results | {2: liars.wrong_result(results[2])}).outputs[0][0] == right[0] - 1


@pytest.mark.slow
def test_shares_of_the_client_that_do_not_fit(monkeypatch: pytest.MonkeyPatch) -> None:
    plan = plan_of([signed(12, 1100)], ("multiply", (0, 0)))
    first, second, third = dealer.deal(plan, inputs_for(plan), SEED)

    def ending(*parts: bytes) -> set[str]:
        return reasons(local_parties.run_three(plan, parts, secrets_of()), liar=0)

    for errors in ([1, -1], [0] * 1099 + [1], [0] * 2099 + [1]):
        assert ending(first, moved(second, errors), third) == {"shares"}
    assert ending(first[1:], second[8:], b"\xff" * len(third)) == {"part"}
    monkeypatch.setattr(party, "check_part", lambda *_: None)
    assert ending(first, moved(second, [1]), third) == {"opening"}  # as if a party had lied


@pytest.mark.slow
@pytest.mark.parametrize("spoil", [lambda m: m[:-1], lambda m: m + bytes(8), lambda m: b"\xff" * len(m)])
@pytest.mark.parametrize("number", [0, 2])
def test_a_malformed_message(spoil: Callable[[bytes], bytes], number: int) -> None:
    liar = once(at_round(number), lambda plan, place, exchange, to: exchange({**to, 1: spoil(to[1])}))
    assert ends_of(PRODUCT, [X, Y], {2: liar})[1].reason == "message"


@pytest.mark.slow
def test_a_lie_in_any_round_stops_the_party_that_gets_it() -> None:
    """The plan has products, a comparison and a fold. Lies in products are consistent, so only the check sees them."""
    plan, honest = plan_of([signed(3, 120)] * 2, ("multiply", (0, 1)), ("absolute", (2,))), Listener()
    ends_of(plan, inputs_for(plan), {2: honest})
    for turn in range(min(LONG, 3)):
        for number, letter in enumerate(map(liars.letter, honest.said)):
            place, moment = (number + turn) % 3 + 1, at_round(number)
            if letter != "-":
                liar = adding([1], moment) if letter == "p" else once(moment, liars.to_one)
                end = ends_of(plan, inputs_for(plan), {place: liar})[liars.neighbours(place)[1]]
                assert end.reason in (["product"] if letter == "p" else ["opening", "shares"]), number


@pytest.mark.slow
def test_mypy_refuses_to_open_a_product_before_its_check(tmp_path: Path) -> None:
    program = """from quorate.mpc.cheat_detection import check
from quorate.mpc.rounds import Factors, Peers
def steps(peers: Peers, factors: list[Factors]) -> None:
    peers.open_masked(check(peers, peers.multiply(factors)), [8])
    peers.open_masked(peers.multiply(factors), [8])
    peers.open(peers.multiply(factors)[0])
"""
    (tmp_path / "steps.py").write_text(program)
    files = [tmp_path / "steps.py", SOURCE / "mpc" / "cheat_detection.py", SOURCE / "mpc" / "rounds.py"]
    command = [sys.executable, "-m", "mypy", "--follow-imports=skip", "--cache-dir=/dev/null", *files]
    said = subprocess.run(command, cwd=ROOT, capture_output=True, text=True).stdout.splitlines()
    errors = [line.partition("steps.py:")[2] for line in said if "steps.py:" in line and "error" in line]
    assert [(error[0], "PendingShare" in error) for error in errors] == [("5", True), ("6", True)]
    makers = [path.name for path in sorted(SOURCE.rglob("*.py")) if "CheckedShare(" in path.read_text()]
    assert makers == ["cheat_detection.py", "rounds.py"]
