"""Views of an agent's audit log."""

from typing import Annotated, Literal

import msgspec

EntryKind = Literal[
    "any",
    "log",
    "published",
    "withdrawn",
    "event",
    "started",
    "decision",
    "submitted",
    "vote",
    "late",
    "objection",
    "owed",
    "approval",
    "payment",
    "ended",
    "rewound",
    "deletion",
]


class LogView(msgspec.Struct, frozen=True):
    """The state of an audit log. `key` verifies its checkpoints. The ledger has timestamped the first `anchored`
    entries, most recently at `anchored_ms`."""

    origin: str  # the log's name in its checkpoints
    key: str
    owner: str
    network: str
    size: int
    root: str
    anchored: int
    anchored_ms: int


class FoundEntry(msgspec.Struct, frozen=True):
    """The log entry at position `place`. `text` is its line of JSON, and `line` is a readable description. The ledger
    timestamped it at `anchored_ms`, in the block `anchor_height`; both are 0 until then."""

    place: int
    kind: str
    at_ms: int
    clause: str
    case: str
    step: str
    line: str
    text: str
    anchored_ms: int
    anchor_height: int


class FoundEntries(msgspec.Struct, frozen=True):
    """The newest of the `total` matching entries, in the order of the log."""

    entries: tuple[FoundEntry, ...]
    total: int


class IndexView(msgspec.Struct, frozen=True):
    """A rebuilt index of the log. `digest` covers every row. `digest_before` is empty if the old one was unreadable."""

    entries: int
    digest: str
    digest_before: str


LineageRole = Literal["clause", "trigger", "decision", "code", "input", "run", "proof", "output", "payment", "end"]


class LineageLink(msgspec.Struct, frozen=True):
    """One thing that a case has used or produced. `id` is a file's digest, a job's id, or an entry's position.
    `parents` are the ids of its sources. `place` is the position of the log entry that records it."""

    role: LineageRole
    step: str
    id: str
    parents: tuple[str, ...]
    at_ms: int
    place: int
    line: str


class CaseLineage(msgspec.Struct, frozen=True):
    """The links of one case, causes first. `other_cases` counts the older cases that name the same file."""

    case: str
    links: tuple[LineageLink, ...]
    other_cases: int


class LogReport(msgspec.Struct, frozen=True):
    """The result of checking the whole log. `findings` lists at most 100 of the `faults` errors. `deleted` counts files
    whose deletion is logged. No entry or clause refers to the `unnamed` files, which a crash can leave behind."""

    entries: int
    cases: int
    files: int
    deleted: int
    anchored: int
    unnamed: tuple[str, ...]
    faults: int
    findings: tuple[str, ...]


class DeletionOrder(msgspec.Struct, frozen=True):
    """A request to delete one `file`, or all private files of a `case`. `reason` goes into the public log."""

    file: Annotated[str, msgspec.Meta(max_length=64)]
    case: Annotated[str, msgspec.Meta(max_length=64)]
    reason: Annotated[str, msgspec.Meta(min_length=1, max_length=200)]


class Deletions(msgspec.Struct, frozen=True):
    """The result of a deletion. `shared` files were kept, because an active clause or another case needs them."""

    deleted: tuple[str, ...]
    shared: tuple[str, ...]


class RerunOrder(msgspec.Struct, frozen=True):
    """A request to rerun a step, by default the last verified step of the newest attempt. `key` makes it idempotent."""

    case: Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{4,64}$")]
    step: Annotated[str, msgspec.Meta(max_length=64)]
    attempt: Annotated[int, msgspec.Meta(ge=0, le=1_000)]
    key: Annotated[str, msgspec.Meta(min_length=1, max_length=64)]


class RerunView(msgspec.Struct, frozen=True):
    """The result of a rerun. `digest` is the SHA-256 of the output of both runs. While `job` still runs it is empty:
    repeat the request with the same key. `job` is empty for a run on this machine."""

    case: str
    attempt: int
    step: str
    first_job: str  # the job of the original run
    first_ms: int
    job: str
    digest: str
