"""The accepted vote, or the reason why there is none. Anyone can recompute it from the openings (message 9)."""

from typing import Annotated, Literal

import msgspec

from quorate.model.claim import Vote
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import ROUNDS_MAX, Count, Hash, Members, Word


class Tally(Part, frozen=True):
    """How one round ended. `outcome`: accepted, split (no vote can reach the threshold), short (too few openings)."""

    round: Count
    outcome: Literal["accepted", "split", "short"]
    agreed: Members
    dissented: Members
    failed: Members
    silent: Members  # the members without an opening


class Verdict(Value, frozen=True, tag="verdict"):
    """The result of a job's vote. `rule` describes the proof method in words. `reason` is empty if it is accepted."""

    network: Hash
    agreement: Hash
    accepted: bool
    vote: Vote | None
    rule: Word
    reason: Word
    reexecuted: bool  # whether a further provider ran the job as a check
    rounds: Annotated[tuple[Tally, ...], msgspec.Meta(max_length=ROUNDS_MAX)]
