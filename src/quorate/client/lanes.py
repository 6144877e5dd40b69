"""A script can run in two lanes: natively, or in WebAssembly. They need other programs, packages and starters, and only
the place of the run shows which is right. So a draft can pack both. `drafting/lane_choice.py` chooses."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from quorate.execute.starter_packing import STARTER
from quorate.files.job_paths import JobFolders
from quorate.model.program import Program
from quorate.model.runs.workspace import RunFile

Choices = tuple[tuple[Program, bytes], ...]


class Packing(NamedTuple):
    """What a lane adds to the user's files. `name` is the name of the workspace. `notes` are told only if it is chosen.

    A native one has the version of each of its `packages`; the script has `named` some of them itself. `summary` has
    the lines that say what was chosen. `older` has the same job in each earlier edition that can run it, the newest
    first, for providers of earlier releases."""

    choices: Choices
    files: tuple[RunFile, ...] = ()
    dependencies: tuple[bytes, ...] = ()
    job: JobFolders = JobFolders()
    notes: tuple[str, ...] = ()
    packages: Mapping[str, str] | None = None
    named: tuple[str, ...] = ()
    summary: tuple[tuple[str, str], ...] = ()
    name: str = STARTER
    older: tuple[Packing, ...] = ()
    private: tuple[str, ...] = ()
    """The packages from a private index."""
    warnings: tuple[str, ...] = ()
    """What the user was told about the lock. A bundle repeats each `VersionNote` among them."""
    lookups: Mapping[str, tuple[str, ...]] = {}
    """How a run asks for each package of the activated environment that the job has only if it does."""
    spare: tuple[str, ...] = ()
    """The R packages that the job gets if its run probes for them."""
    unchecked_imports: tuple[str, ...] = ()
    """What the steps surely import, if the job has a whole environment that may lack it."""
    rebuild: Callable[[], Choices] | None = None
    """An older packing has this if its source packages were built in another edition. Builds take minutes, so they are
    repeated only for the packing that is chosen. Until then, its `choices` only serve to ask for offers."""

    def finish(self) -> Packing:
        """Return the packing as it can be submitted. Raises a QuorateError if a build fails."""
        if self.rebuild is None:
            return self
        return self._replace(choices=self.rebuild(), rebuild=None)


class ScriptLane(NamedTuple):
    """`pack` may ask an index, and raises if the lane cannot run the script. `probes` are programs that the same
    providers offer, and that cost nothing to make."""

    pack: Callable[[], Packing]
    probes: Choices


class ScriptLanes(NamedTuple):
    """`forced_by` names the option that allows only native. `packing` is what the draft holds now. `native_loss` says
    what a script that is written for WebAssembly would lose natively."""

    native: ScriptLane
    webassembly: ScriptLane
    note: Callable[[str], None]
    prefers_native: bool
    forced_by: str = ""
    is_anonymous: bool = False
    has_named_clock: bool = False
    packing: Packing = Packing(())
    is_chosen: bool = False
    native_loss: str = ""
