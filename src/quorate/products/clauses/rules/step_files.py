"""How the files of a step become the input of its job, and how its output is kept. The check of a case makes both
again, and compares them with the receipt.

An input that comes from an earlier step is named by the digest of that step's output file. So the chain shows in the
log, also while the values are private.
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
    """`canonical` is what the members have voted on. `out_key` is the job's K_out, and empty for a public job. It is
    the salt of the file too: so the file alone shows a reader that this output won the vote, and opens nothing else."""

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
        """Conditions and later steps read its `stdout`. Raises MalformedBytes."""
        return decode(self.canonical, Output)


def step_workspace(program_name: str, files: Mapping[str, bytes]) -> Workspace:
    """`files` has the inputs, and a script under `program_name`. A step gets no other file and no variable,
    because each of them could change what the signed program does."""
    ordered = tuple(RunFile(path, files[path]) for path in sorted(files))
    return Workspace(name=program_name, environment=(), files=ordered, data=())


def step_input(step: Step, script: bytes, inputs: Mapping[str, bytes], *, is_bare: bool) -> bytes:
    """The plain input of the step's job. A module without imports `is_bare`: it gets only its standard input."""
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
