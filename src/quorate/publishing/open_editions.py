"""Warns an author whose bundle uses an unreleased ("open") edition of a runtime."""

from __future__ import annotations

import os

from quorate.bundle.format import NativeRuntime, Recipe
from quorate.execute.native.editions import find_edition
from quorate.execute.runtimes import known_starters
from quorate.files.user_notes import ImportantNote
from quorate.publishing.progress import Progress

VARIABLE = "QUORATE_ALLOW_UNRELEASED"
WARNING = ImportantNote(
    "this bundle uses an unreleased edition of the runtime, so other versions of Quorate may be unable to rerun it; "
    "install a release before you publish"
)


def uses_open_edition(recipe: Recipe) -> bool:
    """Return whether the recipe names a native edition, or a starter for WebAssembly, that may still change."""
    if isinstance(recipe.runtime, NativeRuntime):
        edition = find_edition(recipe.runtime.edition)
        return edition is not None and not edition.release
    return known_starters.is_unreleased(recipe.runtime.starter)


def warn_of_open_edition(recipe: Recipe, progress: Progress) -> None:
    """Warn if later releases may be unable to rerun this recipe. Call it before a run, which may take hours."""
    if os.environ.get(VARIABLE) != "1" and uses_open_edition(recipe):
        progress("warning", WARNING)
