"""Checks that a run on a remote host has not looked for a file that exists only on the user's own machine."""

from __future__ import annotations

import glob
import os
from collections.abc import Sequence

from quorate.errors import Fix, Options, UnsentFiles
from quorate.execute.native.step_chain import list_recorded
from quorate.publishing.project_view import list_parents
from quorate.publishing.projects.step_results import StepRun, match_patterns
from quorate.scripts.excluded_files import has_secret_name

IN_PLACE_OF_PUBLISH = " (for that, type quorate run --bundle FILE in place of quorate publish FILE)"
"""The host does not know which command the user has typed, and `publish` has neither --dir nor --skip-missing."""


def require_none_sought(steps: Sequence[StepRun], unsent: Sequence[str]) -> None:
    """Raise UnsentFiles if a step has looked for one of the `unsent` names. Directory names end with a slash."""
    kinds = ("missing", "folders", "listed", "globbed")
    sought = {one.lstrip("/") for step in steps for kind in kinds for one in list_recorded(step.result.done, kind)}
    sought |= list_parents(sought)
    patterns = [one for one in sought if glob.has_magic(one)]
    for name in unsent:
        if name.rstrip("/") in sought or _is_listed(name.rstrip("/"), patterns):
            sent = Options(dirs=[name]) if name.endswith("/") else Options(files=[name])
            way = ("run the command in a directory above it",) if name.startswith("../") else ("add ", sent)
            fix = Fix(*way, ", or add ", Options(skip_missing=True), IN_PLACE_OF_PUBLISH)
            raise UnsentFiles(f"a step has looked for {name}, which was not sent to the host", fix=fix)


def _is_listed(name: str, patterns: Sequence[str]) -> bool:
    """Return whether a pattern matches the name. Ignore secret and hidden files, or most listings would be errors."""
    if has_secret_name(name) or os.path.basename(name).startswith("."):
        return False
    return bool(match_patterns([one for one in patterns if one.count("../") == name.count("../")], [name]))
