"""The errors of a computation on shares. A *part* is one party's input. A node can import this file without numpy."""

from __future__ import annotations

from typing import Literal

from quorate.errors import PeerError

AbortReason = Literal["part", "shares", "message", "opening", "product", "range", "gone"]
SENTENCES: dict[AbortReason, str] = {
    "part": "the client's part does not fit the plan",
    "shares": "the client's shares do not fit together, or a party lied about its share",
    "message": "a party sent a message of the wrong size, or a number outside the field",
    "opening": "the three shares of an opened value do not fit together",
    "product": "the check of the products failed: a party lied",
    "range": "an input has a number outside its declared range",
    "gone": "another party has stopped",
}


class Abort(PeerError):
    """Raised when a party stops the computation. The message never depends on the secret data."""

    def __init__(self, reason: AbortReason) -> None:
        super().__init__(SENTENCES[reason])
        self.reason = reason


class OutOfRange(Abort):
    """Raised if the plan's input number `input_number` has failed its range check."""

    def __init__(self, input_number: int) -> None:
        super().__init__("range")
        self.input_number = input_number


class NoHonestPair(PeerError):
    """Raised if no two shares of a result pass the integrity check with the client's key."""
