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
    """`key` verifies the checkpoints. The ledger has dated the first `anchored` entries, the last of them at
    `anchored_ms`."""

    origin: str
    key: str
    owner: str
    network: str
    size: int
    root: str
    anchored: int
    anchored_ms: int


class FoundEntry(msgspec.Struct, frozen=True):
    """`text` is the entry itself, one line of JSON. `line` says it in words. The ledger has dated the entry at
    `anchored_ms`, in the block `anchor_height`; both are 0 until then."""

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
    """The newest of `total` entries that fit, in the order of the log."""

    entries: tuple[FoundEntry, ...]
    total: int


class IndexView(msgspec.Struct, frozen=True):
    """`digest` covers every row of the index. `digest_before` is empty if the old index could not be read."""

    entries: int
    digest: str
    digest_before: str


LineageRole = Literal["clause", "trigger", "decision", "code", "input", "run", "proof", "output", "payment", "end"]


class LineageLink(msgspec.Struct, frozen=True):
    """One thing that a case has used or made. `id` is the digest of a file, the id of a job, or the place of an entry.
    `parents` are the ids of what it comes from. `place` is that of the entry that records it."""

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
    """What the check of the whole log has found. It lists at most 100 of the `faults`. `deleted` files have an entry
    that says so. No entry and no clause names the `unnamed` files: a crash leaves such files behind."""

    entries: int
    cases: int
    files: int
    deleted: int
    anchored: int
    unnamed: tuple[str, ...]
    faults: int
    findings: tuple[str, ...]


class DeletionOrder(msgspec.Struct, frozen=True):
    """Names one `file`, or a `case` with all its private files. `reason` goes into the public log."""

    file: Annotated[str, msgspec.Meta(max_length=64)]
    case: Annotated[str, msgspec.Meta(max_length=64)]
    reason: Annotated[str, msgspec.Meta(min_length=1, max_length=200)]


class Deletions(msgspec.Struct, frozen=True):
    """`shared` files stay, because a standing clause or another case needs them."""

    deleted: tuple[str, ...]
    shared: tuple[str, ...]


class RerunOrder(msgspec.Struct, frozen=True):
    """An empty `step` is the last verified one, and `attempt` 0 the newest. The same `key` finds the same job."""

    case: Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{4,64}$")]
    step: Annotated[str, msgspec.Meta(max_length=64)]
    attempt: Annotated[int, msgspec.Meta(ge=0, le=1_000)]
    key: Annotated[str, msgspec.Meta(min_length=1, max_length=64)]


class RerunView(msgspec.Struct, frozen=True):
    """`digest` is the SHA-256 of the output of both runs. It is empty while `job` still runs: ask again with the same
    key. `job` is empty for a run on this machine."""

    case: str
    attempt: int
    step: str
    first_job: str
    first_ms: int
    job: str
    digest: str
