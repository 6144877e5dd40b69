"""An array that runs the first step of a job once for each seed or input file."""

import posixpath
from typing import Annotated

import msgspec

from quorate.errors import InvalidField
from quorate.model.runs.workspace import PACKAGES, path_problem

ARRAY_FILE = PACKAGES + "elements.json"
"""An optional file of a job with separate steps. It is JSON, so that readers of a bundle can inspect it."""
ELEMENTS_FOLDER = "elements"
ELEMENTS_MAX = 1000
"""The largest array that Slurm allows by default."""
SEED_MAX = 2**53
PLACEHOLDER = "{}"


class StepArray(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The elements of the array: either `seeds` or `inputs`, or else the constructor raises InvalidField."""

    seeds: tuple[Annotated[int, msgspec.Meta(ge=0, le=SEED_MAX)], ...] = ()
    inputs: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        field = "seeds" if self.seeds else "each"
        if bool(self.seeds) == bool(self.inputs) or len(self.seeds or self.inputs) > ELEMENTS_MAX:
            message = "an array has either seeds or input files"
            raise InvalidField(message, field=field, limit=f"1 to {ELEMENTS_MAX:,}", fix="let each element do more")
        seen = set()
        for value, folder in zip(self.values, self.folders, strict=True):
            if folder in seen or path_problem(folder) or "\0" in value:
                message = f"{value[:80]!r} cannot have a directory of its own in {ELEMENTS_FOLDER}/"
                raise InvalidField(message, field=field, fix="name each seed once, and give each file its own name")
            seen.add(folder)

    @property
    def values(self) -> tuple[str, ...]:
        """The text that replaces PLACEHOLDER in the arguments of each element."""
        return self.inputs or tuple(map(str, self.seeds))

    @property
    def folders(self) -> tuple[str, ...]:
        """The directory that gets the results of each element."""
        return tuple(f"{ELEMENTS_FOLDER}/{posixpath.splitext(posixpath.basename(one))[0]}" for one in self.values)


def decode_array(content: bytes) -> StepArray:
    try:
        return msgspec.json.decode(content, type=StepArray)
    except (msgspec.MsgspecError, UnicodeError):
        raise InvalidField("the list of the job's elements is not valid", field=ARRAY_FILE) from None
