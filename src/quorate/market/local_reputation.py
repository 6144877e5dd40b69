"""A node's private score of each operator, for each kind of work. It never leaves the node.

The score excludes bad operators, and ranks the others wherever the buyer picks a provider directly. It never changes a
weight in a random draw, because those weights are public.

The author of a native script or a container can make honest providers differ or fail. So such jobs count only for their
own requester, and an operator is excluded only if its results differ much more often than those of the others.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence, Set
from typing import Literal

import msgspec

from quorate.model.units import DAY_MS

Lesson = Literal["good", "failed", "wrong"]
"""The outcome of one job. `failed`: no result, or a bill for more time than the buyer measured. `wrong`: a false
result."""
BEST, STRANGER, GATE = 10_000, 5_000, 2_500
"""The highest score, the score of an unknown operator, and the lowest score that still gets work."""
RECOVERY_PER_DAY = 100
"""The points by which a low score recovers each day, up to `STRANGER`, since an excluded operator cannot earn any."""
DISSENTS_MIN = 3
DISSENT_FACTOR = 4
"""A *dissent* is a result that differs from the accepted one. An *outlier* is an operator with at least `DISSENTS_MIN`
dissents, whose rate of dissent is more than this multiple of the others' rate."""
OUTLIER_MS = GATE // RECOVERY_PER_DAY * DAY_MS
"""An outlier is excluded for as long as an operator with a wrong result."""
VOTES_MAX = 200
"""At this many votes an operator's counts are halved, so that a long honest past does not hide recent cheating."""


class Experience(msgspec.Struct, frozen=True):
    """The score of one operator for one kind of work, and the time of its last update."""

    score: int = STRANGER
    time_ms: int = 0

    def at(self, now_ms: int) -> int:
        recovered = self.score + max(0, now_ms - self.time_ms) // DAY_MS * RECOVERY_PER_DAY
        return max(self.score, min(STRANGER, recovered))

    def after(self, lesson: Lesson, now_ms: int) -> Experience:
        """Return the score after a job. A wrong result resets it to 0, because one detected implies many undetected."""
        score = self.at(now_ms)
        if lesson == "good":
            return Experience(score + -(-(BEST - score) // 100), now_ms)
        return Experience(score - -(-score // 10) if lesson == "failed" else 0, now_ms)


class VoteHistory(msgspec.Struct, frozen=True):
    """One operator's record on one requester's jobs for which honest providers can return different results."""

    experience: Experience = Experience()
    votes: int = 0
    dissents: int = 0
    last_dissent_ms: int = 0
    accusers: tuple[str, ...] = ()
    """The operators that have outvoted this one. Releases before 0.7.1 did not store them."""

    def after(self, lesson: Lesson, now_ms: int, winners: Sequence[str] = ()) -> VoteHistory:
        """Return the history with one more job, in which `winners` gave the accepted result.

        A `wrong` result only counts as a dissent, since it may be honest.
        """
        if lesson == "failed":
            return msgspec.structs.replace(self, experience=self.experience.after(lesson, now_ms))
        differs = lesson == "wrong"
        divisor = 2 if self.votes >= VOTES_MAX else 1
        return VoteHistory(
            experience=self.experience if differs else self.experience.after(lesson, now_ms),
            votes=self.votes // divisor + 1,
            dissents=self.dissents // divisor + differs,
            last_dissent_ms=now_ms if differs else self.last_dissent_ms,
            accusers=tuple(sorted({*self.accusers, *winners})) if differs else self.accusers,
        )


def score_histories(histories: Mapping[str, VoteHistory], known: Set[str], now_ms: int) -> dict[str, int]:
    """Return the score of each operator for one requester: 0 for an outlier, and otherwise its usual score.

    A program that is not deterministic makes all operators differ about equally often. An operator that becomes an
    outlier by chance regains its score as soon as the others have differed too.
    """
    votes = sum(history.votes for history in histories.values())
    dissents = sum(history.dissents for history in histories.values())

    def is_outlier(own: VoteHistory) -> bool:
        if own.dissents < DISSENTS_MIN or now_ms >= own.last_dissent_ms + OUTLIER_MS:
            return False
        if not is_dissent_proven(own.accusers, known):
            return False
        other_votes = votes - own.votes
        # An excluded operator casts no votes, so after an unlucky start its rate of dissent would never fall. It
        # therefore counts as having voted at least as often as the average of the others.
        own_votes = max(own.votes, other_votes // max(1, len(histories) - 1))
        # One dissent is added for the others, because a few equal votes do not show that they never differ.
        return own.dissents * other_votes > DISSENT_FACTOR * (dissents - own.dissents + 1) * own_votes

    return {operator: 0 if is_outlier(own) else own.experience.at(now_ms) for operator, own in histories.items()}


def is_dissent_proven(accusers: Collection[str], known: Set[str]) -> bool:
    """Return whether an operator that these `accusers` have outvoted, in any number of votes, may be left out of jobs.

    Colluders who win a vote make an honest member look wrong. Each such exclusion would raise their odds of winning the
    next one, so the accusers must be a majority of the `known` operators, including those that are asleep.
    """
    return 2 * len(known & set(accusers)) > len(known)


def left_out(scores: Mapping[str, int], needed: int) -> frozenset[str]:
    """Return the operators to exclude because their score is below `GATE`, taking the worst first.

    At least `needed` operators and more than half of all remain, because a cheating majority makes honest operators
    look wrong, and must not win every position that way.
    """
    spare = len(scores) - max(needed, len(scores) // 2 + 1)
    bad = sorted((score, operator) for operator, score in scores.items() if score < GATE)
    return frozenset(operator for _, operator in bad[: max(0, spare)])
