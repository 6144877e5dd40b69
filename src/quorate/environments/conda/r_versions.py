"""Filters the locked R versions that go to the solver, and defines the error for installed ones that it rejects."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from quorate.environments.conda.question import Question
from quorate.errors import MissingPackage, UserError


class UnmetInstalled(MissingPackage):
    """Raised if packages are unavailable in the user's installed versions. `causes` is keyed by conda name."""

    def __init__(self, causes: Mapping[str, UserError]) -> None:
        first = next(iter(causes.values()))
        super().__init__(first.message, field="dependencies", fix=first.advice)
        self.causes = causes


def without_unused_pins(question: Question) -> Question:
    """Return the solver's input without the constraints on R packages.

    Given a version that conda-forge lacks, the solver would reject all packages that depend on it. But only that
    package has to be built, and only if the job needs it.
    """
    unused = {one.name for one in question.requirements if one.need == "constraint"}.intersection(question.buildable)
    return replace(
        question,
        requirements=tuple(one for one in question.requirements if one.name not in unused),
        buildable=tuple(name for name in question.buildable if name not in unused),
        excluded=tuple(name for name in question.excluded if name not in unused),
    )
