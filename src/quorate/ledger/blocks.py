"""Builds a block from a batch of transactions, defines how it is stored, and replays stored blocks to the same state.

`produce_block` returns the new state, the block, a checkpoint to sign, and a response for each transaction.

The node saves `block`, signs `checkpoint`, and turns each `Logged` event into a `Proven`. Only then does it respond. If
it cannot save the block, it drops the new state and calls `journal.truncate(produced.size_before)`. A batch that
changes nothing makes no block; the last checkpoint proves its responses. While something waits for the next block
(`State.awaits_block`), the node makes it at once, even without transactions.

A stored block has every transaction as it was signed, with the *stamps* (batch signatures) that the node adds. So
anybody can replay the blocks with `Signers` and check every signature and every result. Statements that a transaction
quotes were verified before the block was made, and their stamps are not stored. A ledger that reads its own blocks does
not need `Signers`.
"""

import heapq
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Annotated, NamedTuple

import msgspec

from quorate.errors import MalformedBytes
from quorate.ledger.apply import Applied, Begun, apply, begin_block
from quorate.ledger.ballots import Verify
from quorate.ledger.escrows.result_parts import is_awaited
from quorate.ledger.genesis import genesis_state
from quorate.ledger.membership.validator_changes import review_validators
from quorate.ledger.rule import AuthenticatedTx, BlockContext, Judge, verify_at_once
from quorate.ledger.signature_checks import Signers
from quorate.ledger.state import State
from quorate.ledger.storage.archive import Archive, Final, evict_rows, find_final_rows
from quorate.ledger.storage.event_log import Journal
from quorate.ledger.transactions import read_transaction
from quorate.model.agreement import EscrowOpened
from quorate.model.history.ledger_events import WindowsOpened
from quorate.model.network import Checkpoint, Genesis
from quorate.model.serialization.codec import Part, Value, decode, encode
from quorate.model.settlement import Settlement
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.transaction import Answer, CloseForced, Expire
from quorate.model.units import DIGEST_BYTES, MIB, Bytes32, Count, Digest, Hash, Members, Millis, Ms, NodeId, Word

TRANSACTIONS_MAX = 1 << 16
BATCH_BYTES_MAX = 12 * MIB
SETTLED_IN_QUEUE_MIN = 1_000  # `Overdue` purges its queue only after more settlements than this


class Posted(Part, frozen=True):
    """One transaction of a block, and the status of its response."""

    transaction: Signed
    status: Word


class Block(Value, frozen=True, tag="block"):
    """A stored block: its context, its transactions with their batch signatures, and the resulting digests."""

    size_max = 16 * MIB

    network: Hash
    height: Count
    time_ms: Ms
    entropy: Bytes32
    offenders: Members  # validators against which there is new evidence
    transactions: Annotated[tuple[Posted, ...], msgspec.Meta(max_length=TRANSACTIONS_MAX)]
    stamps: Annotated[tuple[Stamp, ...], msgspec.Meta(max_length=TRANSACTIONS_MAX)]
    state: Hash
    size: Count
    root: Hash


class Logged(NamedTuple):
    """An event in the log. Together with the signed `Produced.checkpoint` it is a proof."""

    event: bytes
    place: int
    path: tuple[Digest, ...]

    def proven(self, checkpoints: tuple[Signed, ...]) -> Proven:
        """Return this event with its Merkle path and the signed `checkpoints`, which prove that it is in the log."""
        return Proven(event=self.event, index=self.place, path=self.path, checkpoints=checkpoints)


class Reply(NamedTuple):
    """The response to one transaction, its events, and whether they are new in this block."""

    answer: Answer
    events: tuple[Logged, ...]
    fresh: bool


class Produced(NamedTuple):
    """The result of `produce_block`. `block` and `checkpoint` are None if nothing changed; the last signed checkpoint
    then proves the quoted events. `drawn` are the responses to transactions of the previous block that waited for this
    block's entropy. `final` has the rows of the state that will never change again."""

    state: State
    block: Block | None
    checkpoint: Checkpoint | None
    replies: tuple[Reply, ...]
    size_before: int  # the length of the event log before this block
    drawn: tuple[Reply, ...] = ()
    final: tuple[Final, ...] = ()


class Replayed(NamedTuple):
    """A stored block, the state after it, and its events."""

    state: State
    block: Block
    events: tuple[bytes, ...]


def build_next_context(state: State, now_ms: int, entropy32: bytes) -> BlockContext:
    """Return the context of the next block at the Unix time `now_ms`. Pass 32 new random bytes as `entropy32`.

    The block's time is never earlier than the previous block's, even if the clock goes back.
    """
    return BlockContext(height=state.height + 1, time_ms=max(now_ms, state.time_ms), entropy32=entropy32)


def split_into_batches(transactions: Iterable[AuthenticatedTx]) -> Iterator[list[AuthenticatedTx]]:
    """Split a queue of transactions into batches that each fit into one block."""
    batch: list[AuthenticatedTx] = []
    size = 0
    stamps = set[bytes]()
    for tx in transactions:
        signed = tx.signed
        bytes_max = len(signed.body) + 40 * len(signed.path) + 300 + Stamp.size_max * (signed.stamp not in stamps)
        if batch and (size + bytes_max > BATCH_BYTES_MAX or len(batch) == TRANSACTIONS_MAX):
            yield batch
            batch = []
            size = 0
            stamps = set()
        batch.append(tx)
        size += bytes_max
        stamps.add(signed.stamp)
    if batch:
        yield batch


def produce_block(
    state: State, journal: Journal, batch: Sequence[AuthenticatedTx], context: BlockContext, verify: Verify
) -> Produced:
    """Apply `batch` in order, and return the new state, the block and the responses.

    This appends to `journal` in place, and has no other side effect.

    `journal` is the ledger's event log. `verify` checks the signatures of statements that the transactions quote.
    """
    size_before = len(journal)
    begun = begin_block(state, context)
    after = state
    if begun:
        after = begun.applied.state
        journal.extend(begun.applied.events)
    results: list[tuple[AuthenticatedTx, Applied]] = []
    for tx in batch:
        applied = apply(after, tx, context, verify)
        after = applied.state
        results.append((tx, applied))
        if applied.fresh:
            journal.extend(applied.events)
    posted = tuple(
        Posted(transaction=tx.signed, status=applied.status.value) for tx, applied in results if applied.fresh
    )
    replies = tuple(_build_reply(journal, tx, applied) for tx, applied in results)
    if not posted and not begun:
        return Produced(state=state, block=None, checkpoint=None, replies=replies, size_before=size_before)
    after = review_validators(after)
    block = Block(
        network=state.network,
        height=context.height,
        time_ms=Millis(context.time_ms),
        entropy=context.entropy32,
        offenders=context.offenders,
        transactions=posted,
        stamps=(),
        state=after.digest,
        size=len(journal),
        root=journal.root(),
    )
    drawn = tuple(_build_late_replies(state.network, journal, begun)) if begun else ()
    events = [event for _, applied in results for event in applied.said]
    events = [*begun.applied.said, *events] if begun else events
    return Produced(
        state=after,
        block=block,
        checkpoint=build_checkpoint(after, journal),
        replies=replies,
        size_before=size_before,
        drawn=drawn,
        final=tuple(find_final_rows(after, events)),
    )


def build_checkpoint(state: State, journal: Journal) -> Checkpoint:
    """Return the checkpoint to sign after a block. Its `state` is the running digest over the whole history."""
    return Checkpoint(
        network=state.network,
        era=state.council.era,
        height=state.height,
        size=len(journal),
        root=journal.root(),
        state=state.digest,
        time_ms=Millis(state.time_ms),
        protocol=state.protocol,
    )


def _build_reply(journal: Journal, tx: AuthenticatedTx, applied: Applied) -> Reply:
    """Return the response to `tx`, with the Merkle path of each of its events."""
    answer = Answer(
        network=tx.network,
        transaction=tx.id,
        status=applied.status.value,
        detail=applied.detail,
        account=tx.signer,
    )
    events = enumerate(applied.events, applied.place)
    return Reply(answer, tuple(Logged(event, place, journal.path(place)) for place, event in events), applied.fresh)


def _build_late_replies(network: Digest, journal: Journal, begun: Begun) -> Iterator[Reply]:
    """Yield the responses to the transactions of the previous block that waited for this block's random draws. `begun`
    has the events of those draws, and `journal` is the event log that proves them.
    """
    for place, (event, (_, keys)) in enumerate(zip(begun.applied.events, begun.late, strict=True), begun.applied.place):
        logged = Logged(event, place, journal.path(place))
        for key in keys:
            signer = NodeId(key[:DIGEST_BYTES])
            transaction = Digest(key[DIGEST_BYTES:])
            answer = Answer(network=network, transaction=transaction, status="ok", detail="", account=signer)
            yield Reply(answer, (logged,), fresh=True)


def _accept_any_signature(signed: Signed) -> None:
    """Accept every signature, because those of replayed blocks were verified before the block was produced."""


def replay_blocks(
    genesis: Genesis,
    rows: Iterable[bytes],
    verify: Verify = _accept_any_signature,
    seen: Callable[[Block, tuple[bytes, ...]], None] | None = None,
    archive: Archive | None = None,
    signers: Signers | None = None,
) -> tuple[State, Journal]:
    """Replay all stored blocks from the first, and return the state and the event log.

    `seen` is called with each block and its events, so that the caller can keep an index. Errors are those of
    `replay_block`, and BadSignature if `signers` finds an invalid signature.

    `rows` are the encoded blocks. `verify` checks quoted signatures, and `signers` those of the transactions. `archive`
    has the rows that were moved to disk.
    """
    state = genesis_state(genesis, archive)
    journal = Journal(archive.tile) if archive else Journal()
    for row in rows:
        if signers:
            block = _decode_successor(state, row)
            signers.check(state, (posted.transaction for posted in block.transactions), block.stamps)
        state, block, events = replay_block(state, journal, row, verify=verify, archive=archive)
        if seen:
            seen(block, events)
    return state, journal


def _decode_successor(state: State, row: bytes) -> Block:
    """Decode a stored block. Raise MalformedBytes unless it follows `state`."""
    block = decode(row, Block)
    if block.network != state.network or block.height != state.height + 1:
        raise MalformedBytes(
            f"block {block.height} is not the successor of block {state.height} in this network",
            field="height",
            evidence=row[:256],
        )
    return block


def replay_block(
    state: State,
    journal: Journal,
    row: bytes,
    verify: Verify = _accept_any_signature,
    archive: Archive | None = None,
    judge: Judge = verify_at_once,
) -> Replayed:
    """Replay the encoded block `row`, append its events to `journal`, and drop from memory the rows that `archive` has.
    Return the new state, the block and its events.

    Raise MalformedBytes if the block leads to another state than it records, or to other rows than the archive has.
    """
    block = _decode_successor(state, row)
    state, results = reapply_block(state, block, verify, judge)
    events = tuple(event for applied in results for event in applied.events)
    journal.extend(events)
    if (state.digest, len(journal), journal.root()) != (block.state, block.size, block.root):
        raise MalformedBytes(
            f"replaying block {block.height} leads to another state than the block records",
            field="state",
            evidence=row[:256],
        )
    if archive:
        finals = [*find_final_rows(state, (event for applied in results for event in applied.said))]
        archive.check(finals, block.height, journal.full_tiles())
        state = evict_rows(state, finals)
        journal.evict_tiles(len(journal))
    return Replayed(state, block, events)


def reapply_block(
    state: State, block: Block, verify: Verify = _accept_any_signature, judge: Judge = verify_at_once
) -> tuple[State, list[Applied]]:
    """Apply a recorded block, and return the new state and the results.

    The result of the draws comes first, if any were pending, then that of each transaction. Raise MalformedBytes if a
    transaction does not get the status that the block records.
    """
    context = BlockContext(
        height=block.height, time_ms=block.time_ms, entropy32=block.entropy, offenders=block.offenders, judge=judge
    )
    begun = begin_block(state, context)
    results = [begun.applied] if begun else []
    state = begun.applied.state if begun else state
    for posted in block.transactions:
        tx = read_transaction(posted.transaction)
        applied = apply(state, tx, context, verify)
        if not applied.fresh or applied.status != posted.status:
            raise MalformedBytes(
                f"replaying a {posted.transaction.noun} transaction does not give the result that the block records "
                f"(its status is now {applied.status})",
                field="status",
                limit=posted.status,
            )
        state = applied.state
        results.append(applied)
    if not results:
        raise MalformedBytes("the block is empty: it has no transactions and no draws", field="transactions")
    return review_validators(state), results


class Overdue:
    """Finds agreements that are overdue, so that the sequencer closes them if nobody else does. This is not part of the
    state: call `note` for every event, or rebuild it from the state after a replay."""

    def __init__(self, state: State) -> None:
        self._queue: list[tuple[int, bytes, bool]] = []
        self._settled: set[bytes] = set()
        for key, escrow in state.escrows.items():
            if escrow.settlement is None:
                self._add(escrow.agreement.settle_by_ms, key, windows=False)
                if escrow.pending:
                    self._add(escrow.pending.reveal_by_ms, key, windows=True)

    def _add(self, time_ms: int, agreement: bytes, windows: bool) -> None:
        """Schedule a check of `agreement` after the Unix time `time_ms`. That is the deadline for posting evidence if
        `windows` is true, and otherwise the deadline for settlement."""
        heapq.heappush(self._queue, (time_ms, agreement, windows))

    def note(self, state: State, event: Value) -> None:
        """Update the deadlines of unsettled jobs. Call this for each event of the block that led to `state`."""
        if isinstance(event, EscrowOpened):
            escrow = state.escrows.get(event.agreement)
            if escrow is not None:
                self._add(escrow.agreement.settle_by_ms, event.agreement, windows=False)
        elif isinstance(event, WindowsOpened):
            self._add(event.reveal_by_ms, event.agreement, windows=True)
        elif isinstance(event, Settlement):
            self._settled.add(event.agreement)
            if len(self._settled) > SETTLED_IN_QUEUE_MIN + len(self._queue) // 2:
                # Drop settled agreements before their deadline. Most settle long before it, and would fill the memory.
                self._queue = [item for item in self._queue if item[1] not in self._settled]
                heapq.heapify(self._queue)
                self._settled.clear()

    def __len__(self) -> int:
        return len(self._queue)

    def next_ms(self) -> int | None:
        """Return the Unix time at which the next queued deadline has passed, or None if the queue is empty."""
        return self._queue[0][0] + 1 if self._queue else None

    def take(self, state: State, now_ms: int) -> tuple[CloseForced | Expire, ...]:
        """Remove the deadlines that have passed at the Unix time `now_ms`, and return the transactions that close the
        escrows of those jobs. Settled jobs are skipped."""
        due: list[CloseForced | Expire] = []
        while self._queue and self._queue[0][0] < now_ms:
            _, key, windows = heapq.heappop(self._queue)
            agreement = Digest(key)
            escrow = state.escrows.get(agreement)
            if escrow is None or escrow.settlement is not None:
                continue
            if is_awaited(state, escrow, now_ms):
                self._add(now_ms + state.genesis.windows.commit_ms, key, windows)
            elif windows and escrow.pending and escrow.pending.reveal_by_ms < now_ms:
                due.append(CloseForced(network=state.network, agreement=agreement))
            elif not windows and (escrow.pending is None or escrow.pending.reveal_by_ms < now_ms):
                due.append(Expire(network=state.network, agreement=agreement))
        return tuple(due)


def encode_block(block: Block, stamps: Iterable[Stamp]) -> bytes:
    """Return the stored form of a block, with the batch signatures of its transactions."""
    return encode(msgspec.structs.replace(block, stamps=tuple(stamps)))
