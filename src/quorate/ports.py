"""Interfaces to the outside world. Adapters implement them and nodes use them. Machines never see them.

Each interface states its guarantees. Every adapter has to pass the tests of its port in `tests/contract/`. The
adapters of Chain are tested in `tests/world/`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import NamedTuple, Protocol

from quorate.model.nodes.consensus_port_types import Agreed, Extension, Proposal, SnapshotOffer
from quorate.model.units import Digest, Millis, NodeId


class Clock(Protocol):
    """Time. `now_ms` is civil time (UTC, for expiry dates in signed values); `monotonic_ms` never jumps (for
    durations)."""

    def now_ms(self) -> Millis: ...

    def monotonic_ms(self) -> Millis: ...


class KernelTime(NamedTuple):
    """What the kernel knows of time. `boot` names this start of the machine, or is empty. `up_ms` is the time since,
    sleep included. `served_ms` is civil time if a time server sets the clock, and else 0."""

    boot: bytes
    up_ms: int
    served_ms: int


class Entropy(Protocol):
    """Randomness that is fit for keys. Only simulations may make it deterministic; production refuses that."""

    def draw(self, size: int) -> bytes: ...


Handler = Callable[[NodeId, bytes], Awaitable[None]]
"""A transport calls this for each message, with the sender and the bytes. The transport guarantees who the sender is.
Messages that others have to believe too are signed as well."""

FrameHandler = Callable[[NodeId, bytes], None]
"""Gets each frame of the second channel at once, with its sender. It must neither wait nor raise."""

ReplyHandler = Callable[[NodeId, bytes], None]
"""Gets each answer to a question at once, with the node that it names. It must neither wait nor raise."""

BlobSource = Callable[[NodeId, Digest, int, int], Awaitable[bytes | None]]
"""Answers a peer's request for bytes [offset, offset + size) of a blob; None when the blob is not here for it."""


class Transport(Protocol):
    """Messages between nodes.

    `send` does not wait for an answer, and blocks only until the operating system has the message. A message may be
    lost, repeated or reordered, but it never arrives altered. `fetch` asks a peer for a byte range of a blob and raises
    WorldError when it does not answer in time. Closing is idempotent.

    Frames are a second channel, for the parties of a shares job. They pass beside the messages and never hold them up.
    The frames of one sender keep their order. They are lost if the peer is out of reach, if nobody hears frames there,
    or if this transport is closed.

    `answer` sets what this node replies to each topic (`model/market/discovery.py`), in place of the last call, before
    or after the start. `ask` reaches every other member that answers a topic of `pattern`, and returns when all have
    replied or after `wait_ms`. A reply may be lost or repeated. It may be forged, so it needs a signature.

    `set_members` names the nodes that may take part, before or after the start. From then on nobody else is heard,
    served or written to, and a node that is not among them has no peers. `reload_credentials` takes up a renewed
    certificate, and raises if it is unusable. Neither waits, and the other peers stay in `peers` meanwhile.

    After `require_seals`, before or after the start, a certificate no longer proves who writes or reads a message, a
    frame or a blob. Only the peer's identity does. Peers need not call it at the same time.
    """

    async def start(self, handler: Handler, blobs: BlobSource) -> None: ...

    async def send(self, peer: NodeId, message: bytes) -> None: ...

    def hear_frames(self, handler: FrameHandler) -> None: ...

    def send_frame(self, peer: NodeId, frame: bytes) -> None: ...

    async def fetch(self, peer: NodeId, digest: Digest, offset: int, size: int, timeout_ms: Millis) -> bytes | None: ...

    def answer(self, replies: dict[str, bytes]) -> None: ...

    async def ask(self, pattern: str, hear: ReplyHandler, wait_ms: Millis) -> None: ...

    def peers(self) -> frozenset[NodeId]: ...

    def follow(self, peer: NodeId) -> bool:
        """Keep `peers` right about this member for the next minutes. Return whether it is still being looked for.

        Behind hubs, `peers` may lack a member that this node has neither followed nor exchanged a message with.
        """

    def has_second_copy(self) -> bool:
        """Return whether another process has just proved that it runs with this node's keys."""

    def set_members(self, members: frozenset[NodeId]) -> None: ...

    def require_seals(self) -> None: ...

    def reload_credentials(self) -> None: ...

    async def close(self) -> None: ...


class Chain(Protocol):
    """The way to the ledger.

    A node addresses its transactions and questions to `address`, and `send` takes them there in an envelope. It may be
    lost, like any message, so the node repeats a transaction until the ledger answers. `speaks` says whether the
    answers of a peer are those of the ledger. Events need no such trust, because each brings its proof.
    `address` changes with the first `set_validators` if the network began with a sequencer, so do not keep it.
    """

    address: NodeId

    def speaks(self, peer: NodeId) -> bool: ...

    def set_validators(self, validators: Sequence[NodeId]) -> None: ...

    async def send(self, envelope: bytes) -> None: ...


class Application(Protocol):
    """The ledger, as a consensus engine sees it (ABCI 2.0). Call it on the node's loop, and the methods from `prepare`
    to `commit` one at a time. No bytes from outside make a method raise; if one does, the node must end."""

    async def info(self) -> Agreed:
        """The last committed block. At height 0, `changes` has the first voters."""

    async def check(self, entry: bytes) -> str:
        """Why an entry may not wait for a block, or an empty text."""

    async def prepare(self, entries: Sequence[bytes], votes: Sequence[Extension], bytes_max: int) -> list[bytes]:
        """The entries to propose. `votes` are those for the last block."""

    async def process(self, proposal: Proposal) -> bool: ...

    async def extend_vote(self, height: int, block: bytes) -> bytes: ...

    async def verify_vote(self, height: int, block: bytes, vote: Extension) -> bool: ...

    async def finalize(self, decided: Proposal) -> Agreed:
        """An engine that was restarted before `commit` may repeat this."""

    async def commit(self) -> int:
        """Returns when the block is on disk, with the lowest height that the engine must keep; 0 keeps all."""

    async def snapshots(self) -> list[SnapshotOffer]: ...

    async def load_chunk(self, height: int, number: int) -> bytes: ...

    async def offer_snapshot(self, offer: SnapshotOffer, agreed_hash: bytes) -> bool:
        """`agreed_hash` is what the voters have signed for this height, checked by the engine."""

    async def apply_chunk(self, number: int, chunk: bytes) -> bool:
        """Chunks come in order. False: fetch this one again, from another peer."""


class Consensus(Protocol):
    """An engine that orders entries together with those of other validators. `key` is the public key of its votes.

    `run` drives the application until it is cancelled. It makes a block at least every ten seconds, and at once after
    a block that has changed the hash. `broadcast` does not wait, and may lose the entry; several validators broadcast
    the same bytes. `caught_up` says whether the engine has all blocks, so that it could vote.
    """

    key: bytes

    async def run(self, application: Application) -> None: ...

    def broadcast(self, entry: bytes) -> None: ...

    async def caught_up(self) -> bool: ...


class Colleagues(Protocol):
    """The other validators, as an engine reaches them over the mesh."""

    def known(self) -> frozenset[NodeId]:
        """Those that are members now, also if they have no seat yet."""

    def vouch(self, who: frozenset[NodeId]) -> bool:
        """Whether these have so much power that one of them is honest."""

    async def ask(self, colleague: NodeId, question: bytes) -> bytes:
        """The answer of the colleague's engine. Empty if none comes within seconds."""


class Row(NamedTuple):
    """One record: `kind` is a type tag of the domain, `key` its id, `value` its bytes (None deletes)."""

    kind: str
    key: bytes
    value: bytes | None


class Store(Protocol):
    """Durable rows.

    `save` writes all of its rows or none, and returns only when they would survive a power cut. Simultaneous saves may
    share one sync. Saves are applied in the order of their calls. A read sees every save before it. Raises DiskFull or
    WorldError; a failed save leaves nothing behind.

    Reads do not wait: this store is the node's own memory, on its own disk.
    """

    async def save(self, rows: Sequence[Row]) -> None: ...

    def load(self, kind: str, key: bytes) -> bytes | None: ...

    def scan(self, kind: str, *, after: bytes = b"", limit: int = 1 << 30) -> Iterable[tuple[bytes, bytes]]: ...

    def list_kinds(self) -> list[str]: ...

    async def close(self) -> None: ...


class Blobs(Protocol):
    """Bytes under their digests. After `put` returns, the blob survives a power cut. `get` checks the digest on every
    read, and removes a corrupt blob. After `remove` returns, the blobs and their unfinished downloads stay gone.

    Blobs of at most `row_bytes_max` bytes are rows of the node's Store (-1: none are). If all blobs of a `put_many` are
    that small, it queues them there before it first waits. So a later save never reaches the disk before them. `small`
    reads such a row at once. Everything else may wait, because large blobs may be on another machine.
    """

    row_bytes_max: int

    async def put(self, data: bytes) -> Digest: ...

    async def put_many(self, blobs: Sequence[bytes]) -> list[Digest]: ...

    async def get(self, digest: Digest) -> bytes | None: ...

    def small(self, digest: Digest) -> bytes | None: ...

    async def has(self, digest: Digest) -> bool: ...

    async def read_range(self, digest: Digest, offset: int, size: int) -> bytes | None: ...

    async def remove(self, *digests: Digest) -> None: ...


class Copies(Protocol):
    """Copies of the blobs in another place. `keep_up` makes and removes them until it is cancelled, and outlasts
    failures of that place. Start it before any blob is read. `backlog` says what is not done yet, or is empty."""

    async def keep_up(self) -> None: ...

    def backlog(self) -> str: ...


class Downloads(Protocol):
    """Blobs that arrive piece by piece, in order, over several connections and restarts.

    `received` is the offset of the next piece. `append` adds a piece that starts at this offset and ignores others; it
    returns the new offset. `finish` stores the blob if its digest is right. If not, it discards the blob and returns
    False. It needs `name` if the pieces were appended under another name than the digest.
    """

    def received(self, digest: Digest) -> int: ...

    async def append(self, digest: Digest, offset: int, data: bytes) -> int: ...

    async def finish(self, digest: Digest, name: Digest | None = None) -> bool: ...

    async def discard(self, digest: Digest) -> None: ...


class Chunks(Protocol):
    """The sealed chunks of data sets, by the digest of the set and their number. The caller checks their content.

    The methods block, so call those that change something in a thread, one at a time. After `put` returns, the chunk
    survives a power cut; if it raises DiskFull or WorldError, nothing of the chunk stays. `read` returns None for a
    chunk that is missing or unreadable. The caller keeps all chunks within `bytes_max`, and new ones within
    `free_bytes`, which is negative if others need room.
    """

    bytes_max: int

    def free_bytes(self) -> int: ...

    def numbers(self, data: Digest) -> set[int]: ...

    def read(self, data: Digest, number: int, offset: int, size: int) -> bytes | None: ...

    def put(self, data: Digest, number: int, chunk: bytes) -> None: ...

    def drop_cached(self, data: Digest, number: int) -> None:
        """Free the memory that caches a chunk which will not be read soon. The chunk stays. This never fails."""

    def discard(self, data: Digest, number: int) -> None: ...

    def remove(self, data: Digest) -> None: ...


class Folder(Protocol):
    """Files that only their owner can read. A name is a relative path with `/`. Faults of the disk are WorldError."""

    def read(self, name: str) -> bytes | None:
        """The content, or None if there is no such file."""

    def write(self, files: Mapping[str, bytes]) -> None:
        """Returns when all files are durable. After a power cut, each has all of its old or all of its new content."""

    def remove(self, name: str) -> None:
        """Removes the file if it exists. A power cut may bring it back, unless `sync` has followed."""

    def sync(self, folder: str) -> None:
        """Makes the removals from this folder durable."""

    def names(self, folder: str) -> list[str]:
        """The files directly in this folder, in order, without its name."""
