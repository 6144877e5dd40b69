"""Handles the R package versions that a project has pinned or that the user has installed, for the conda solver."""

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
    """Return the solver's input without the constraints (pins that install nothing) on `buildable` R packages.

    Those can be built from source. If conda-forge lacked a pinned version, the solver would reject all packages that
    depend on it, although only that one package has to be built, and only if the job needs it.
    """
    unused = {one.name for one in question.requirements if one.need == "constraint"}.intersection(question.buildable)
    return replace(
        question,
        requirements=tuple(one for one in question.requirements if one.name not in unused),
        buildable=tuple(name for name in question.buildable if name not in unused),
        excluded=tuple(name for name in question.excluded if name not in unused),
    )
