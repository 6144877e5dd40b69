"""Builds the input of a step's job, and defines how its output is stored. An audit rebuilds both to check a receipt.

An input from an earlier step is identified by the digest of that step's output file, so the log shows the chain of
steps even when the values are private.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from quorate.crypto.digests import KEY_BYTES
from quorate.errors import InvalidField
from quorate.model.runs.output import Output
from quorate.model.runs.workspace import RunFile, RunInput, Workspace
from quorate.model.serialization.codec import decode, encode
from quorate.products.clauses.rules.clause import Step

STDIN = "stdin"


class KeptOutput(NamedTuple):
    """A step's stored output. `canonical` is what the members voted on. `out_key` is the key of the job's output (empty
    if public), and also salts the file. With both, a reader can check against the receipt that this output won the
    vote. The key decrypts nothing else."""

    out_key: bytes
    canonical: bytes

    @classmethod
    def of(cls, content: bytes, *, private: bool) -> KeptOutput:
        return cls(content[: KEY_BYTES * private], content[KEY_BYTES * private :])

    @property
    def file(self) -> bytes:
        return self.out_key + self.canonical

    @property
    def output(self) -> Output:
        """The decoded output, whose `stdout` conditions and later steps read. May raise MalformedBytes."""
        return decode(self.canonical, Output)


def step_workspace(program_name: str, files: Mapping[str, bytes]) -> Workspace:
    """Return a workspace with only `files`: the inputs, and any script under `program_name`. Other files and
    environment variables are excluded, because they could change what the signed program does."""
    ordered = tuple(RunFile(path, files[path]) for path in sorted(files))
    return Workspace(name=program_name, environment=(), files=ordered, data=())


def step_input(step: Step, script: bytes, inputs: Mapping[str, bytes], *, is_bare: bool) -> bytes:
    """Return the unencrypted input of the step's job. `is_bare` means a module without imports: it gets only stdin."""
    files, stdin = {name: content for name, content in inputs.items() if name != STDIN}, inputs.get(STDIN, b"")
    if is_bare:
        if files or step.arguments:
            raise InvalidField(
                "the step passes files or arguments, but a module without imports cannot read them", field=step.program
            )
        return stdin
    workspace = step_workspace(
        step.program.removeprefix("fn:"), files | ({step.program: script} if step.kind == "script" else {})
    )
    return encode(RunInput(workspace=workspace, arguments=step.arguments, inputs=(stdin,)))
