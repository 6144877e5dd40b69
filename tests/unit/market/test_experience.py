"""The rules of a node's own experience."""

from __future__ import annotations

from quorate.market.local_reputation import GATE, STRANGER, Experience, VoteHistory, left_out, score_histories
from quorate.model.units import DAY_MS


def test_scores_rise_slowly_fall_fast_and_heal() -> None:
    stranger = Experience()
    assert [stranger.after(lesson, 0).score for lesson in ("good", "failed", "wrong")] == [5_050, 4_500, 0]
    liar = stranger.after("wrong", DAY_MS)
    assert [liar.at(days * DAY_MS) for days in (0, 25, 26, 999)] == [0, GATE - 100, GATE, STRANGER]
    assert stranger.after("good", 0).at(999 * DAY_MS) == 5_050


def test_the_worst_go_first_but_most_and_enough_remain() -> None:
    scores = {"a": 2_000, "b": 0, "c": 1_000, "d": GATE, "e": 9_000}
    assert [left_out(scores, needed) for needed in (1, 4, 5, 6)] == [{"b", "c"}, {"b"}, set(), set()]
    assert left_out({"a": GATE, "b": GATE - 1, "c": STRANGER}, 1) == {"b"}


def test_an_outlier_differs_three_times_and_four_times_as_often_as_the_others_within_25_days() -> None:
    def score(dissents: int, other_votes: int, other_dissents: int = 0, now_ms: int = 0) -> int:
        others = dict.fromkeys("bcde", VoteHistory(votes=other_votes, dissents=other_dissents))
        return score_histories(
            {"a": VoteHistory(votes=30, dissents=dissents, accusers=tuple(others)), **others}, set("abcde"), now_ms
        )["a"]

    assert score(3, 11) == score(3, 200) == score(6, 200, 1) == score(3, 11, now_ms=25 * DAY_MS - 1) == 0
    assert score(2, 200) == score(3, 10) == score(5, 200, 1) == score(3, 11, now_ms=25 * DAY_MS) == STRANGER


def test_a_long_honest_past_hides_no_lies_and_failures_are_no_dissent() -> None:
    honest = VoteHistory()
    for _ in range(2_000):
        honest = honest.after("good", 0)
    liar = honest
    for lesson in (["good"] * 9 + ["wrong"]) * 3:
        liar = liar.after(lesson, 0, ["a", "b", "slow"])
    histories = {"liar": liar, "a": honest, "b": honest, "slow": honest.after("failed", 0)}
    scores = score_histories(histories, histories.keys(), 0)
    assert scores == {"liar": 0, "a": 10_000, "b": 10_000, "slow": 9_000}


def test_only_a_majority_of_all_known_operators_makes_an_outlier_of_another() -> None:
    def score(victim: VoteHistory) -> int:
        awake = dict.fromkeys("abcdefg", VoteHistory(votes=60))
        return score_histories({"victim": victim, **awake}, {"victim", *"abcdefghijk"}, 0)["victim"]

    victim = VoteHistory(votes=60)
    for _ in range(10):
        victim = victim.after("wrong", 0, "abc").after("wrong", 0, "def").after("good", 0, "g")
    assert score(victim) >= STRANGER
    assert score(victim.after("wrong", 0, ["a", "b", "removed"])) >= STRANGER
    assert score(victim.after("wrong", 0, "abg")) == 0
