"""The part of a result that no vote covers, in a job that votes on named files or was stopped at a limit.

One provider wrote it, and may have lied. It is therefore kept apart from the voted files, in memory and on the disk.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.errors import InvalidField, MalformedBytes
from quorate.files.job_paths import name_of
from quorate.files.local_paths import require_local
from quorate.model.program import CONTAINER_KINDS, NATIVE
from quorate.model.runs.output import UncheckedOutput
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.vote_patterns import VotePatterns
from quorate.model.runs.workspace import require_paths
from quorate.verify.methods import method_named

if TYPE_CHECKING:
    from quorate.client.results.result_files import SavedFile
    from quorate.model.responses.views import JobView


@dataclass(frozen=True)
class Unchecked:
    """What a job with `vote_on` has produced besides the voted files, or all that a run has left at its limit of time.
    It comes from one provider, and may be false.

    Attributes:
        provider: The id of that provider, in hexadecimal. It is empty for a run on this machine.
        output: What the program wrote to standard output.
        log: What the program wrote to standard error.
        files: The new or changed files that match no pattern, as content by path.
        omitted: The sizes in bytes of such files that were too large to be returned, by path.
        is_missing: Whether no agreeing provider delivered a readable copy, so that the other fields are empty.
        is_unfinished: Whether the run was stopped at a limit, so that its files may be half written.
    """

    provider: str = ""
    output: bytes = field(default=b"", repr=False)
    log: bytes = field(default=b"", repr=False)
    files: Mapping[str, bytes] = field(default_factory=dict, repr=False)
    omitted: Mapping[str, int] = field(default_factory=dict)
    is_missing: bool = False
    is_unfinished: bool = False

    def save(self, folder: str | Path) -> list[Path]:
        """Write `stdout.txt`, `stderr.txt` and the directory `files` into a directory. Nothing is replaced.

        Args:
            folder: The directory to write into.

        Returns:
            The paths of the files that were written.
        """
        require_local(folder, "folder")
        return [file.place for file in save_unchecked(self, Path(folder), "") if file.how != "withheld"]


def has_unchecked_log(view: JobView) -> bool:
    """Return whether no vote covers the job's log: it votes on named files, or providers have stopped its sandbox."""
    is_stopped = view.outcome == RunStatus.OUT_OF_FUEL and view.kind in (NATIVE, *CONTAINER_KINDS)
    return view.votes_on_files or (is_stopped and method_named(view.proof).is_bought)


def open_unchecked(
    sent: UncheckedOutput, vote_on: tuple[str, ...], provider: str = "", *, is_unfinished: bool = False
) -> Unchecked:
    """Validate what a provider has sent. Raises MalformedBytes for paths that no honest provider returns."""
    paths = sorted([*(file.path for file in sent.files), *(file.path for file in sent.omitted)])
    try:
        require_paths(paths)
    except InvalidField as error:
        raise MalformedBytes(error.message, field="result") from None
    patterns = VotePatterns(() if is_unfinished else vote_on)
    if any(patterns.list_matching(name_of(path)) for path in paths):
        raise MalformedBytes("an unchecked file has a name that the vote covers", field="result")
    return Unchecked(
        provider=provider,
        output=sent.stdout,
        log=sent.stderr,
        files={file.path: file.content for file in sent.files},
        omitted={file.path: file.size_bytes for file in sent.omitted},
        is_unfinished=is_unfinished,
    )


def save_unchecked(unchecked: Unchecked, out: Path | None, prefix: str) -> list[SavedFile]:
    """Save the unchecked part under paths that begin with `prefix`, in `out` or else in the current directory. Raises a
    UserError. `save_files` follows no link, and leaves out what the user's tools might run."""
    from quorate.client.results.result_files import save_files

    streams = {"stdout.txt": unchecked.output, "stderr.txt": unchecked.log}
    files = {prefix + name: content for name, content in streams.items() if content}
    files |= {f"{prefix}files/{path}": content for path, content in unchecked.files.items()}
    return save_files(files, out, lambda path, place: "no")
