"""The rules of a node's own experience."""

from __future__ import annotations

from quorate.market.local_reputation import GATE, STRANGER, Experience, left_out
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
