"""The reputation feed: the ledger events that change operators' scores, from which anyone can recompute the scores."""

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Part, Value
from quorate.model.units import Bytes32, Count, Hash, Word

PAGE_EVENTS = 64
SCORES_MAX = 4_096
NEWEST = 1 << 52
"""A position beyond the end of every log. A request for it returns only the published scores."""


class OperatorScore(Part, frozen=True):
    """The published score of an operator, out of 10,000."""

    operator: Word
    score: Count


class AskScores(Value, frozen=True, tag="ask_scores"):
    """A request for the events that change scores, from position `start` of the log on."""

    network: Hash
    start: Count
    nonce: Bytes32


class ScoreNews(Value, frozen=True, tag="score_news"):
    """One page of the response to `AskScores`. The events at the log positions `places` are sent first, each as a
    `Proven`. The next page starts at `next`. `is_whole` is false if the ledger has removed some events after `start`.
    The last page has the `scores` that have changed since the genesis."""

    network: Hash
    nonce: Bytes32
    places: Annotated[tuple[Count, ...], msgspec.Meta(max_length=PAGE_EVENTS)]
    next: Count
    is_whole: bool
    is_last: bool
    scores: Annotated[tuple[OperatorScore, ...], msgspec.Meta(max_length=SCORES_MAX)]


class ScoreChange(msgspec.Struct, frozen=True):
    """What `account`, a machine of `operator`, did according to the event at log position `place`. `job` may be empty.
    Only the kind `restored` has a `score`: the score after a successful appeal."""

    place: int
    operator: str
    account: str
    kind: str
    job: str
    score: int | None = None


class ScoreFeed(msgspec.Struct, frozen=True):
    """One page of the feed, with each event verified against a signed checkpoint. The next page starts at `next`.
    `is_whole` is false if the ledger has removed earlier events. Only the last page has the published `scores`."""

    changes: tuple[ScoreChange, ...]
    next: int
    is_whole: bool
    scores: dict[str, int] | None
