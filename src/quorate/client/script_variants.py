"""The two runtimes ("lanes") of a script: the native sandbox and WebAssembly. Each needs its own programs, packages and
startup code. `drafting/runtime_choice.py` chooses one when it is known where the job will run."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import NamedTuple

from quorate.errors import QuorateError
from quorate.execute.starter_packing import STARTER
from quorate.files.job_paths import JobFolders
from quorate.model.program import Program
from quorate.model.runs.workspace import RunFile

Choices = tuple[tuple[Program, bytes], ...]


class Packing(NamedTuple):
    """The programs and files that a runtime adds to the user's files.

    `name` is the workspace's name. `notes` are shown only if this packing is chosen, and `summary` describes the
    choice. A native packing has the versions of its `packages`; `named` lists the packages that the script names
    itself. `older` has the same job for each earlier edition that can run it, newest first. A new job never gets one:
    they identify what stored keys and maps have paid for, and repeat a shared job of edition 1.
    """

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
    """The warnings that the user saw about the locked versions. A bundle records each `VersionNote` among them."""
    lookups: Mapping[str, tuple[str, ...]] = {}
    """For each package that is sent only on demand, the searches for modules or programs that show a run needs it."""
    spare: tuple[str, ...] = ()
    """The R packages that are added to the job only if its run checks whether they are installed."""
    unchecked_imports: tuple[str, ...] = ()
    """The modules that the steps always import. Set if the job copies a whole environment, which may lack them."""
    rebuild: Callable[[], Choices] | None = None
    """Rebuilds source packages for an older edition, if they were built in another one. Builds take minutes, so
    this waits for `finish`."""

    def finish(self) -> Packing:
        """Return the packing as it can be submitted. Raises a QuorateError if a build fails."""
        if self.rebuild is None:
            return self
        return self._replace(choices=self.rebuild(), rebuild=None)


class ScriptVariant(NamedTuple):
    """One runtime for a script. `pack` may query a package index, and raises if the runtime cannot run the script.
    `probes` are programs that cost nothing to build and are offered by the same providers, so they can be used to count
    those. Once `pack` has failed, `failure_notes` has the notes that it held back."""

    pack: Callable[[], Packing]
    probes: Choices
    failure_notes: Sequence[str] = ()


class ScriptVariants(NamedTuple):
    """Both runtimes of a script. `forced_by` names the option that requires a native run. `packing` is the draft's
    current packing. `native_loss` describes what a script written for WebAssembly would lose in a native run.
    `has_named_clock` is true if the user set the transfer timeout or the expiry."""

    native: ScriptVariant
    webassembly: ScriptVariant
    note: Callable[[str], None]
    prefers_native: bool
    forced_by: str = ""
    is_anonymous: bool = False
    has_named_clock: bool = False
    packing: Packing = Packing(())
    is_chosen: bool = False
    native_loss: str = ""
    may_measure_time: bool = False
    """Such a script runs natively if it can. Only there is the real clock, and the check for false durations."""

    @contextmanager
    def explaining_failure(self) -> Iterator[None]:
        """Show the held notes of the runtime that has failed, if an error ends the choice. They may explain it."""
        try:
            yield
        except QuorateError:
            for line in self.native.failure_notes or self.webassembly.failure_notes:
                self.note(line)
            raise
