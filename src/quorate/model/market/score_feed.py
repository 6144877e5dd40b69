"""The feed of scores: the ledger's events that change them, from which anybody can recompute them."""

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Part, Value
from quorate.model.units import Bytes32, Count, Hash, Word

PAGE_EVENTS = 64
SCORES_MAX = 4_096
NEWEST = 1 << 52
"""A place after the end of every log. Whoever asks for it gets only the published scores."""


class OperatorScore(Part, frozen=True):
    """The published score of an operator, of 10,000."""

    operator: Word
    score: Count


class AskScores(Value, frozen=True, tag="ask_scores"):
    """A node asks for the events that change scores, from the place `start` of the log on."""

    network: Hash
    start: Count
    nonce: Bytes32


class ScoreNews(Value, frozen=True, tag="score_news"):
    """The ledger's answer. The events at `places` come before it, each as a `Proven`. `next` is where to go on. Unless
    it `is_whole`, the ledger has removed some events after `start`. The last page has the `scores` that have changed
    since the genesis."""

    network: Hash
    nonce: Bytes32
    places: Annotated[tuple[Count, ...], msgspec.Meta(max_length=PAGE_EVENTS)]
    next: Count
    is_whole: bool
    is_last: bool
    scores: Annotated[tuple[OperatorScore, ...], msgspec.Meta(max_length=SCORES_MAX)]


class ScoreChange(msgspec.Struct, frozen=True):
    """What `account`, a machine of `operator`, did according to the event at `place`. `job` may be empty. Only
    the kind `restored` has a `score`: the one that an appeal has given back."""

    place: int
    operator: str
    account: str
    kind: str
    job: str
    score: int | None = None


class ScoreFeed(msgspec.Struct, frozen=True):
    """One page of the feed. The node has checked each event against a signed checkpoint. Go on at `next`. Unless it
    `is_whole`, the ledger has removed events before this page. Only the last page has the published `scores`."""

    changes: tuple[ScoreChange, ...]
    next: int
    is_whole: bool
    scores: dict[str, int] | None
