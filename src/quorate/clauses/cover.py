"""The import path of release 0.2.0 for `quorate.products.clauses.rules.cover`."""

from quorate.products.clauses.rules.cover import (
    CoverState,
    CoverTerms,
    Payout,
    event_key,
    first_state,
    office_choice,
    payout_of,
    program_of,
    steps_behind,
    steps_deciding,
    terms_of,
)

__all__ = [
    "CoverState",
    "CoverTerms",
    "Payout",
    "event_key",
    "first_state",
    "office_choice",
    "payout_of",
    "program_of",
    "steps_behind",
    "steps_deciding",
    "terms_of",
]
