"""Limits the reruns of a script whose missing files are discovered one run at a time. A run is paid if
`request.readers`, which says who can read the job's files, is not empty."""

from __future__ import annotations

import os
import posixpath
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.errors import UnsentFiles
from quorate.files.operating_system import is_link
from quorate.market.amount_formatting import in_credits
from quorate.scripts.excluded_files import is_secret

if TYPE_CHECKING:
    from quorate.scripts.job_files import Named
    from quorate.scripts.request import RunRequest

PAID_RUNS_MAX = 3
FREE_RUNS_MAX = 30
PRICE_WAIT_S = 30.0
"""How long the next run waits for the price of the last one."""


@dataclass
class RunAllowance:
    """Tracks the number and cost of a script's runs. `budget_micro`, `files` and `folders` are the user's original
    options. `paid_micro` has the price of each run so far, or None for a run that is not paid yet."""

    budget_micro: int | None
    files: Sequence[Named]
    folders: Sequence[Named]
    paid_micro: list[int | None] = field(default_factory=list)
    count: int = 0

    def next_budget(self, request: RunRequest) -> int | None:
        """Count a run that lacked files, and return the budget left for the next, or None if the user set none. Raises
        UnsentFiles if no further run may start."""
        self.count += 1
        # In this mode the user confirms each paid rerun, so their number is not limited. --fetch skips that prompt.
        is_agreed = bool(request.readers) and request.needed == "ask" and not request.fetch
        if not is_agreed and self.count >= (PAID_RUNS_MAX if request.readers else FREE_RUNS_MAX):
            raise UnsentFiles(f"each of {self.count} runs was missing further files", fix=self._fix(request))
        if not self.budget_micro:
            return None
        left = self._left_micro(self.paid_micro)
        if left <= 0:
            raise UnsentFiles(
                "the run was missing files, and no budget is left for another run", fix=self._fix(request)
            )
        return left

    def allows_run_after(self, paid_micro: int | None) -> bool:
        """Return whether `next_budget` will allow another run on a network, if this one costs `paid_micro`."""
        if self.count + 1 >= PAID_RUNS_MAX:
            return False
        return not self.budget_micro or self._left_micro([*self.paid_micro, paid_micro]) > 0

    def _left_micro(self, prices: Sequence[int | None]) -> int:
        budget = self.budget_micro or 0
        return budget - sum(budget if paid is None else paid for paid in prices)

    def cost_line(self) -> str:
        """Describe the total cost of the runs, or return an empty string unless several jobs ran."""
        if len(self.paid_micro) < 2:
            return ""
        known = in_credits(sum(filter(None, self.paid_micro)), rough=True)
        unpaid = self.paid_micro.count(None)
        return f"{known} for all {len(self.paid_micro)} runs" + (f", of which {unpaid} not paid yet" if unpaid else "")

    def _fix(self, request: RunRequest) -> str:
        if request.downloads:
            return "download its files beforehand, and let the script read them"
        files = _added(request.files, self.files)
        folders = _added(request.folders, self.folders)
        shared = [folder for folder, count in Counter(map(_folder_of, files)).items() if folder and count > 1]
        files = [file for file in files if _folder_of(file) not in shared]
        folders = [*folders, *shared]
        if request.command_with:
            options = [*(("--dir", folder) for folder in folders), *(("--file", file) for file in files)]
            return (
                f"pass all files that it reads; type: {request.command_with([word for one in options for word in one])}"
            )
        lists = {"dirs": [*_names(self.folders), *folders], "files": [*_names(self.files), *files]}
        return "pass all files that it reads: " + ", ".join(
            f"{name}={values!r}" for name, values in lists.items() if values
        )


def _added(named: Sequence[Named], given: Sequence[Named]) -> list[str]:
    known = set(_names(given))
    return [name for name in dict.fromkeys(_names(named)) if name not in known]


def _names(named: Sequence[Named]) -> list[str]:
    return [os.fspath(one) for one in named]


def _folder_of(file: str) -> str:
    """Return the directory to send instead of `file`, or "" if it would miss the file or be the working directory."""
    return "" if "=" in file or is_link(file) or is_secret(Path(file), Path()) else posixpath.dirname(file)
