"""Remembers how the last published run has differed from the author's other runs.

Publishing may replace the author's files and the stored results, so that a second command cannot compare them again.
Without this memory, it would give the same run a bundle with fewer warnings and another id.
"""

from __future__ import annotations

import msgspec

from quorate.crypto.digests import digest
from quorate.files.file_formatting import some
from quorate.publishing.project_record import ProjectRecord
from quorate.publishing.projects.author_results import NAMES_MAX
from quorate.publishing.projects.project_results import ProjectRun

_ENTRY = "known differences"


class KnownDifferences(msgspec.Struct):
    """The findings about the run with this digest.

    `own_files` are the results that differed from the author's files. `plain_remarks` are what readers were told about
    the plain run, and are empty if none was compared.
    """

    run_digest: bytes
    depends_on_unread_files: bool = False
    own_files: set[str] = set()
    plain_remarks: list[str] = []

    def update_own_files(self, record: ProjectRecord) -> None:
        """Take over this command's comparison. A file that it could not compare keeps its earlier finding."""
        self.own_files = self.own_files - {name for name, _ in record.compared} | record.differences.keys()

    def list_warnings(self) -> list[str]:
        """Return what readers are told, apart from the plain run. That is a better comparison than the own files."""
        warnings = []
        if self.depends_on_unread_files:
            warnings.append("a run that also saw the author's unpublished files gave other results")
        if self.own_files and not self.plain_remarks:
            names = some(sorted(self.own_files), NAMES_MAX)
            warnings.append(f"the author's own files, which may be from older code, differ from the results {names}")
        return warnings

    def store(self, record: ProjectRecord) -> None:
        record.store(_ENTRY, self)


def recall_differences(record: ProjectRecord, run: ProjectRun) -> KnownDifferences:
    """Return the stored findings if they are about a run with the same inputs and results, or else empty ones."""
    steps = [
        (
            (step.task.args, step.task.stdin, step.task.workspace.environment),
            {path: step.result.read.get(path) for path in step.inputs},
            (step.result.done.output, step.outputs),
        )
        for step in run.steps
    ]
    run_digest = digest("published run", msgspec.msgpack.encode(steps, order="deterministic"))
    known = record.load(_ENTRY, KnownDifferences)
    return known if known and known.run_digest == run_digest else KnownDifferences(run_digest)
