"""Determines what a rerun with another seed shows, from the random draws that the run has recorded.

Quorate's launcher monitors the random generators of Python, numpy and R. It cannot see one inside a compiled library,
and it does not record whether a script without such draws has set its own seed.
"""

from __future__ import annotations

from typing import Literal

import msgspec

from quorate.client.results.array_elements import Element
from quorate.publishing.recipe_runs import RecipeRun


class SeedEffect(msgspec.Struct, frozen=True):
    """The effect of the reader's seed.

    `use` is "original" for the bundle's own seed, "drawn" if the run was seen to draw from it, and otherwise "unseen".
    `caution` warns against a wrong conclusion, or is empty.
    """

    value: int
    use: Literal["original", "drawn", "unseen"]
    caution: str


def judge_seed(seed: int, published: RecipeRun, again: Element, *, is_same: bool) -> SeedEffect:
    """Return the effect of `seed` on the rerun `again`. `is_same` is whether the rerun gave the published results."""
    if published.with_seed(seed).recipe == published.recipe:
        return SeedEffect(seed, "original", f"{seed} is the bundle's own seed, so chance was not varied")
    if {b"random", b"secret"} & set(again.record.split(b"\0")[::2]):
        text = f"{seed} changed no output, although the script drew from it; a seed that the script sets is not varied"
        return SeedEffect(seed, "drawn", text if is_same else "")
    if is_same:
        text = (
            f"{seed} had NO EFFECT, so the result may still depend on chance: no draw from it was seen, as when a "
            "script sets its own seed or draws nothing"
        )
    else:
        text = f"{seed} may or may not be the cause: no draw from it was seen, but only Python and R are watched"
    return SeedEffect(seed, "unseen", text if again.ok else "")
