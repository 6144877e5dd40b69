"""The workspace of a program: its files, environment, arguments and standard input. All of this is the job's input, so
a private job seals it. Errors raised here contain paths, so a provider must not forward their messages."""

from collections.abc import Sequence
from itertools import pairwise
from typing import Annotated, TypeAlias

import msgspec

from quorate.errors import InvalidField
from quorate.model.job import ELEMENTS_MAX, INPUT_BYTES_MAX
from quorate.model.job_parts.dataset import DATA_FILES_MAX, JOB_SETS_MAX, DataSet
from quorate.model.protocols import Since
from quorate.model.runs.vote_patterns import NAMED_VOTE_PROTOCOL, PATTERN_CHARACTERS_MAX, PATTERNS_MAX, require_patterns
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import DIGEST_BYTES, Bytes32

RUN_INPUT = "application/vnd.quorate.run-input+cbor"
"""The media type of an input that is a `RunInput`."""
FILES_MAX = 20_000
PATH_BYTES_MAX = 1024
NAME_BYTES_MAX = 255
PATH_DEPTH_MAX = 32
SCRATCH_ENTRIES_MAX = 2**18
SCRATCH_DEPTH_MAX = 200
"""The limits on a run's files and directories on a disk. The walk that measures them holds two file descriptors for
each level."""
RESERVED_NAMES = ("dev", "resume", "tmp", "usr")
"""Names in the working directory that are reserved for the provider or a runtime."""
KEEPABLE_NAMES = ("resume", "tmp")
PACKAGES = ".packages/"
"""The directory of the packages that are sent with a script. Runtimes look for imports there."""
RESUME_FILE = ".resume"
"""The name of `/resume`, where a guest saves its progress, in a stopped run's result and in the next run's input."""
SEGMENT_PROTOCOL = 14
SYMLINK_PROTOCOL = 15
"""From this protocol on, a segment can pass on symbolic links, and directories with reserved names."""
SEED_PROTOCOL = 16
TREE_PROTOCOL = 16
TEXTS_MAX = 1024  # strings in one list, such as the arguments
TEXT_MAX = 32_768  # characters in one such string

FilePath: TypeAlias = Annotated[str, msgspec.Meta(max_length=PATH_BYTES_MAX)]
FilePaths: TypeAlias = Annotated[tuple[FilePath, ...], msgspec.Meta(max_length=FILES_MAX)]
Texts: TypeAlias = Annotated[
    tuple[Annotated[str, msgspec.Meta(max_length=TEXT_MAX)], ...], msgspec.Meta(max_length=TEXTS_MAX)
]
KeptFolders: TypeAlias = Annotated[tuple[FilePath, ...], msgspec.Meta(max_length=len(KEEPABLE_NAMES))]
VoteOn: TypeAlias = Annotated[
    tuple[Annotated[str, msgspec.Meta(max_length=PATTERN_CHARACTERS_MAX)], ...], msgspec.Meta(max_length=PATTERNS_MAX)
]


class RunFile(Part, frozen=True):
    """A file in the working directory of a program. `path` is relative, with `/` as the separator."""

    path: FilePath
    content: bytes


RunFiles: TypeAlias = Annotated[tuple[RunFile, ...], msgspec.Meta(max_length=FILES_MAX)]


class Symlink(Part, frozen=True):
    """A symbolic link at `path` in the working directory of a program. `target` is its unchanged text."""

    path: FilePath
    target: FilePath


Symlinks: TypeAlias = Annotated[tuple[Symlink, ...], msgspec.Meta(max_length=FILES_MAX)]


class InputTree(Part, frozen=True):
    """What a job's files have besides their content: which are `executables`, the empty `folders`, and which files and
    directories are only copies that stand for `symlinks`. An entry that does not fit the files has no effect."""

    executables: FilePaths
    folders: FilePaths
    symlinks: Symlinks


def is_link_target(target: str) -> bool:
    try:
        return 0 < len(target.encode()) <= PATH_BYTES_MAX and "\0" not in target
    except UnicodeEncodeError:
        return False


def files_bytes(files: Sequence[RunFile]) -> int:
    """Return the size that the files count towards a limit: their paths and their contents."""
    return sum(len(file.path.encode()) + len(file.content) for file in files)


def path_problem(path: str) -> str:
    """Return the reason why `path` is invalid for a file in the working directory, or an empty string."""
    try:
        encoded = path.encode()
    except UnicodeEncodeError:
        return "is not UTF-8"
    names = encoded.split(b"/")
    if path.startswith("/"):
        return "is absolute"
    if "\0" in path or b"" in names or b"." in names or b".." in names:
        return "has an empty name, `.`, `..` or a NUL byte"
    if len(encoded) > NAME_BYTES_MAX and (len(encoded) > PATH_BYTES_MAX or max(map(len, names)) > NAME_BYTES_MAX):
        return f"is longer than {PATH_BYTES_MAX} bytes, or has a name longer than {NAME_BYTES_MAX}"
    if len(names) > PATH_DEPTH_MAX:
        return f"lies more than {PATH_DEPTH_MAX} folders deep"
    if names[0].decode() in RESERVED_NAMES:
        return f"would cover /{names[0].decode()}, which belongs to the runtime"
    return ""


def require_paths(paths: Sequence[str], field: str = "files") -> None:
    """Raise InvalidField unless the paths are valid, sorted and unique, and none is a parent directory of another."""
    for path in paths:
        if problem := path_problem(path):
            raise InvalidField(f"the path {path[:80]!r} {problem}", field=field, fix="rename the file")
    for before, after in pairwise(paths):
        if before >= after:
            raise InvalidField(
                f"the path {after[:80]!r} is repeated or out of order in the list of the job's files",
                field=field,
                fix="list each once, sorted",
            )
    for before, after in pairwise(sorted(path + "/" for path in paths)):
        if after.startswith(before):
            raise InvalidField(
                f"{before[:-1][:80]!r} is a file and a directory among the job's files",
                field=field,
                fix="rename one of them",
            )


class Segment(Part, frozen=True):
    """A job's place in a chain, counted from 1. A run that ends with `exit_code` asks for another segment. `key` is the
    key of the chain's tags. `carried` has the paths of the inputs that earlier segments have written, in the order
    of their last change. `digests` has the SHA-256 of each, by which the next change is recognized.

    With `keeps_symlinks`, the result has the symbolic links that point within the state, and `symlinks` are those of
    the segment before. A container also passes on its `kept_folders`, whose names are reserved."""

    number: Annotated[int, msgspec.Meta(ge=1, le=2**32)]
    exit_code: Annotated[int, msgspec.Meta(ge=1, le=255)]
    key: Bytes32
    carried: Annotated[tuple[FilePath, ...], msgspec.Meta(max_length=FILES_MAX)]
    digests: Annotated[tuple[Bytes32, ...], msgspec.Meta(max_length=FILES_MAX)]
    keeps_symlinks: Annotated[bool, Since(SYMLINK_PROTOCOL)] = False
    symlinks: Annotated[Symlinks, Since(SYMLINK_PROTOCOL)] = ()
    kept_folders: Annotated[KeptFolders, Since(SYMLINK_PROTOCOL)] = ()

    def __post_init__(self) -> None:
        """The paths of `carried` are relative and unique, and each has one digest. No link is below `.packages`, and
        its target has 1 to 1,024 bytes without NUL. The kept folders are `tmp` or `resume`."""
        if any(f"{link.path}/".startswith(PACKAGES) or not is_link_target(link.target) for link in self.symlinks):
            raise InvalidField("a segment has a symbolic link that is not valid", field="symlinks")
        if others := [name for name in self.kept_folders if name not in KEEPABLE_NAMES]:
            message = f"{others[0][:80]!r} is not one of the directories that a chain would lose"
            fix = "omit it; other directories in the working directory pass to the next segment anyway"
            raise InvalidField(message, field="keep-dir", limit=" or ".join(KEEPABLE_NAMES), fix=fix)
        require_paths(sorted(self.carried), "carried")
        if len(self.digests) != len(self.carried):
            raise InvalidField("a segment must have one digest for each carried file", field="digests")

    def __repr__(self) -> str:
        return f"<segment {self.number}>"


class Workspace(Part, frozen=True):
    """What all runs of a job share. `name` is the program's first argument; for a runtime it is the script's path.
    `environment` has entries of the form NAME=value. The files of `data` appear beside `files`, and are read-only.
    If `vote_on` has patterns, the members vote only on the exit code and on the files that match one. With a
    `segment`, the job is part of a chain, and its data sets may have hidden files, whose path is empty. The random
    numbers of a module or a container depend on `seed`. A script has its seed among its settings instead. With a
    `tree`, the inputs and the result are trees (docs/spec/trees.md), unless the job is a segment."""

    name: FilePath
    environment: Texts
    files: RunFiles
    data: Annotated[tuple[DataSet, ...], msgspec.Meta(max_length=JOB_SETS_MAX)]
    vote_on: Annotated[VoteOn, Since(NAMED_VOTE_PROTOCOL)] = ()
    segment: Annotated[Segment | None, Since(SEGMENT_PROTOCOL)] = None
    seed: Annotated[bytes, msgspec.Meta(max_length=DIGEST_BYTES), Since(SEED_PROTOCOL)] = b""
    tree: Annotated[InputTree | None, Since(TREE_PROTOCOL)] = None

    def __post_init__(self) -> None:
        """The paths of `files` are relative, sorted and unique. Each entry of `environment` has a name and `=`. No
        string has a NUL byte. The data sets have at most 20,000 files together, each with a unique path.
        The patterns follow docs/spec/named-votes.md. No file or link lies at or below the path of a segment's link."""
        require_patterns(self.vote_on)
        require_paths([file.path for file in self.files])
        if self.data:
            _require_data(self)
        if self.segment and self.segment.symlinks:  # a provider would otherwise write a file through a link
            in_data = (file for data in self.data for file in data.visible_files)
            paths = [*(file.path for file in self.files), *(file.path for file in in_data)]
            require_paths(sorted([*paths, *(link.path for link in self.segment.symlinks)]), "symlinks")
        if "\0" in self.name:
            raise InvalidField("the program's name contains a NUL byte", field="name")
        for entry in self.environment:
            if entry.find("=") < 1 or "\0" in entry:
                raise InvalidField(
                    f"{entry[:40]!r} is not a valid environment variable",
                    field="environment",
                    limit="NAME=value, without NUL bytes",
                )


def _require_data(workspace: Workspace) -> None:
    # Outside a chain, the empty path of a hidden file is invalid like any other.
    listed = (data.visible_files if workspace.segment else data.files for data in workspace.data)
    paths = [file.path for files in listed for file in files]
    for count, limit, what in ((len(workspace.data), JOB_SETS_MAX, "data sets"), (len(paths), DATA_FILES_MAX, "files")):
        if count > limit:
            raise InvalidField(
                f"the job reads {count} {what}, which is too many",
                field="data",
                limit=f"{limit} in one job",
                fix="use fewer data sets",
            )
    paths = sorted(paths + [file.path for file in workspace.files])
    for before, after in pairwise(paths):
        if before == after:
            raise InvalidField(
                f"the path {after[:80]!r} is given twice among the job's files and data sets",
                field="data",
                fix="omit the file or the data set",
            )
    require_paths(paths, "data")


NO_WORKSPACE = Workspace(name="", environment=(), files=(), data=())


class RunInput(Value, frozen=True, tag="run_input"):
    """The input of a job with files or private arguments. `inputs` has the standard input of each element."""

    size_max = INPUT_BYTES_MAX

    workspace: Workspace
    arguments: Texts
    inputs: Annotated[tuple[bytes, ...], msgspec.Meta(max_length=ELEMENTS_MAX)]
