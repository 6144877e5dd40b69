"""An array that runs the first step of a job once for each seed, input file or row of a table."""

import posixpath
from typing import Annotated

import msgspec

from quorate.errors import InvalidField
from quorate.model.runs.workspace import PACKAGES, Texts, path_problem

ARRAY_FILE = PACKAGES + "elements.json"
"""An optional file of a job with separate steps. It is JSON, so that readers of a bundle can inspect it."""
ELEMENTS_FOLDER = "elements"
ELEMENTS_MAX = 1000
"""The largest array that Slurm allows by default."""
SEED_MAX = 2**53
PLACEHOLDER = "{}"


class ArrayRow(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The element for a row of a table: the `name` of its directory, all its `arguments`, and the `files` it names."""

    name: Annotated[str, msgspec.Meta(pattern="^[^/]+$")]
    arguments: Texts
    files: tuple[str, ...]


class StepArray(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The elements of the array: either `seeds`, `inputs` or `rows`, or else the constructor raises InvalidField."""

    seeds: tuple[Annotated[int, msgspec.Meta(ge=0, le=SEED_MAX)], ...] = ()
    inputs: tuple[str, ...] = ()
    rows: tuple[ArrayRow, ...] = ()

    def __post_init__(self) -> None:
        field = "seeds" if self.seeds else "each-row" if self.rows else "each"
        if sum(map(bool, (self.seeds, self.inputs, self.rows))) != 1 or len(self.values) > ELEMENTS_MAX:
            message = "an array has either seeds, input files or rows"
            raise InvalidField(message, field=field, limit=f"1 to {ELEMENTS_MAX:,}", fix="let each element do more")
        if any("\0" in word for row in self.rows for word in row.arguments):
            raise InvalidField("an argument contains a NUL byte", field=field)
        seen = set()
        for value, folder in zip(self.values, self.folders, strict=True):
            if folder in seen or path_problem(folder) or "\0" in value:
                message = f"{value[:80]!r} cannot have a directory of its own in {ELEMENTS_FOLDER}/"
                raise InvalidField(message, field=field, fix="name each seed once, and give each file its own name")
            seen.add(folder)

    @property
    def values(self) -> tuple[str, ...]:
        """The text that replaces PLACEHOLDER in the arguments of each element, or the name of its row."""
        return self.inputs or tuple(map(str, self.seeds)) or tuple(row.name for row in self.rows)

    @property
    def files(self) -> tuple[str, ...]:
        """The input files that the elements name."""
        return self.inputs or tuple(dict.fromkeys(path for row in self.rows for path in row.files))

    @property
    def folders(self) -> tuple[str, ...]:
        """The directory that gets the results of each element."""
        if self.rows:
            return tuple(f"{ELEMENTS_FOLDER}/{row.name}" for row in self.rows)
        return tuple(f"{ELEMENTS_FOLDER}/{posixpath.splitext(posixpath.basename(one))[0]}" for one in self.values)


def decode_array(content: bytes) -> StepArray:
    try:
        return msgspec.json.decode(content, type=StepArray)
    except (msgspec.MsgspecError, UnicodeError):
        raise InvalidField("the list of the job's elements is not valid", field=ARRAY_FILE) from None
