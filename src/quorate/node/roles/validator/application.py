"""The ledger as the application of a consensus engine (`ports.Application`). An *era* is the time of one validator set.

The ledger numbers its blocks separately, because an empty engine block produces no ledger block. `finalize` changes the
state in memory and collects rows and messages in a turn, and `commit` passes that turn to the node. Random draws use a
*coin*: a random value that is combined from the shares in the validators' votes.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import partial

from quorate.errors import OtherVersion, PeerError
from quorate.ledger.apply import apply, begin_block
from quorate.ledger.ballots import Verify
from quorate.ledger.beacon import Tossed, VotedBlock
from quorate.ledger.blocks import Produced, build_next_context, produce_block
from quorate.ledger.consensus_entries import EntryReader
from quorate.ledger.rule import AuthenticatedTx, BlockContext
from quorate.ledger.storage.snapshot import pack_snapshot
from quorate.ledger.validator_set import VALIDATOR
from quorate.model.nodes.consensus_port_types import Agreed, Extension, Proposal, SnapshotOffer
from quorate.model.transaction import Register
from quorate.model.units import CLOCK_SKEW_MS_MAX, DAY_MS, MIB, NodeId
from quorate.node.loop.error_log import ends_node
from quorate.node.loop.loop_turn import Turn
from quorate.node.loop.rows import pack, unpack
from quorate.node.roles.ledger.replica import LedgerReplica, Submissions
from quorate.node.roles.validator.app_hash import CommittedState, Offered, agreed_hash, saved_state
from quorate.node.roles.validator.state_sync import ArrivingSnapshot, OfferedSnapshots

log = logging.getLogger("quorate.node")

BLOCK_BYTES_MAX = 8 * MIB
"""Entries with this total size always fit into a stored block."""
ENTRY_FRAME_BYTES = 8
"""The overhead that the engine adds to each entry."""


class LedgerApplication:
    """Applies blocks. `height` is the last committed engine block; `committed` runs in the turn that saves one."""

    def __init__(self, replica: LedgerReplica, draw_seed: bytes, committed: Callable[[Turn], None]) -> None:
        self._replica = replica
        self._node = replica.node
        self._seed = draw_seed
        self._committed = committed
        self._reader = EntryReader(self._node.network)
        self._store = self._node.ports.store
        self._offered = OfferedSnapshots(self._store)
        self._arriving: ArrivingSnapshot | None = None
        self._decided: asyncio.Future[tuple[Agreed, CommittedState, Turn]] | None = None
        self._saving: asyncio.Future[None] | None = None
        self.height, self._state = saved_state(self._store) or (0, CommittedState(replica.state.digest))

    @property
    def is_saved(self) -> bool:
        """Whether the rows of the current state have been passed to the node for saving."""
        return self._decided is None

    async def info(self) -> Agreed:
        if self._saving:
            await asyncio.shield(self._saving)
        state = self._replica.state
        # If the network began with a sequencer, a new validator learns the voters only from a snapshot.
        first = state.council.voters(0) if state.has_validators and not self.height else ()
        return Agreed(self.height, agreed_hash(pack(self._state)), first)

    async def check(self, entry: bytes) -> str:
        try:
            self._reader.check(self._replica.state, entry)
        except Exception as error:
            return _describe(error)
        return ""

    # Votes

    def _voted(self, height: int, block: bytes) -> VotedBlock:
        era = self._state.eras[height > self.height]
        return VotedBlock(self._node.network, self._replica.state.council, era, self._state.coin, (height, block))

    def _toss_coin(self, entries: Sequence[bytes]) -> Tossed:
        """Compute the coin from the block's first entry. Raise PeerError if the required votes are not there."""
        if not self._state.block:
            return Tossed(self._state.coin)
        return self._voted(self.height, self._state.block).toss_coin(b"".join(entries[:1]))

    def _awaits_coin(self, tossed: Tossed) -> bool:
        """Return whether the ledger must skip this block, because a draw is pending and the coin is not ready."""
        return self._replica.state.awaits_block and tossed.entropy is None

    async def prepare(self, entries: Sequence[bytes], votes: Sequence[Extension], bytes_max: int) -> list[bytes]:
        shares = [self._voted(self.height, self._state.block).entry(votes)] if self._state.block else []
        with contextlib.suppress(PeerError):  # with too few votes, the proposal is refused in any case
            if self._awaits_coin(self._toss_coin(shares)):
                return shares
        chosen, room = [], min(bytes_max, BLOCK_BYTES_MAX)
        for entry in (*shares, *entries):
            room -= len(entry) + ENTRY_FRAME_BYTES
            if room < 0:
                break
            chosen.append(entry)
        return chosen

    async def process(self, proposal: Proposal) -> bool:
        """Return whether to accept a proposal. Invalid entries do not matter, because `finalize` skips them."""
        try:
            tossed = self._toss_coin(proposal.entries)
        except PeerError as error:
            log.warning("the proposal for block %d was rejected: %s", proposal.height, error)
            return False
        if self._awaits_coin(tossed) and proposal.entries[bool(self._state.block) :]:
            return False
        return sum(map(len, proposal.entries)) <= BLOCK_BYTES_MAX

    async def extend_vote(self, height: int, block: bytes) -> bytes:
        return self._voted(height, block).share(self._seed)

    async def verify_vote(self, height: int, block: bytes, vote: Extension) -> bool:
        return self._voted(height, block).accepts(vote)

    # Blocks

    async def finalize(self, decided: Proposal) -> Agreed:
        """Apply a decided block. The work survives a restart of the engine, so each block is applied only once."""
        self._decided = self._decided or asyncio.ensure_future(self._finalize(decided))
        return (await asyncio.shield(self._decided))[0]

    async def _finalize(self, decided: Proposal) -> tuple[Agreed, CommittedState, Turn]:
        turn = Turn()
        before = self._state
        tossed = self._toss_coin(decided.entries)
        offered, accused = before.offered, self._list_accused(decided, tossed)
        if not self._awaits_coin(tossed):
            context = build_next_context(self._replica.state, decided.time_ms, tossed.entropy or bytes(32))
            offered, accused = await self._apply(decided, context._replace(offenders=accused), turn), ()
        state, (_, era, next_era) = self._replica.state, before.eras
        # If this block has changed the coin's key, its votes are useless, because they were made for the old key.
        votes_count = tossed.coin == before.coin and (state.awaits_block or not tossed.coin.of(era))
        block = decided.hash if votes_count else b""
        committed_state = CommittedState(
            state.digest, (era, next_era, state.council.era), block, offered, tossed.coin, accused
        )
        return (
            Agreed(decided.height, agreed_hash(pack(committed_state)), state.council.changes_since(next_era)),
            committed_state,
            turn,
        )

    async def _apply(self, decided: Proposal, context: BlockContext, turn: Turn) -> Offered:
        """Apply the block's transactions, write a snapshot if one is due, and return the newest snapshot."""
        replica = self._replica
        day = replica.state.time_ms // DAY_MS
        for offender in context.offenders:
            log.warning("validator %s has voted twice or dealt a wrong share, and loses its stake", offender.hex()[:8])
        submissions = self._read_entries(decided.entries[bool(self._state.block) :])
        verdicts = replica.proof_checks.verdicts
        verify = partial(self._reader.signers.check_quoted, replica.state, submissions.stamps)
        with contextlib.suppress(Exception):  # producing the block raises the error again
            await verdicts.verify_block(replica.state, submissions.transactions, context, verify)
        produced = self._produce(submissions, context._replace(judge=verdicts.judge), verify, turn)
        replica.record(produced, submissions.transactions, submissions, turn)
        if decided.time_ms < self._node.ports.clock.now_ms() - 2 * CLOCK_SKEW_MS_MAX:
            turn.later.clear()  # this node is catching up, so no one waits for these responses
        state, offered = replica.state, self._state.offered
        if state.time_ms // DAY_MS > day or _admits_validator(produced, submissions):
            content = await asyncio.to_thread(pack_snapshot, replica.state_to_pack(), replica.journal.edge())
            offered = await self._offered.write(decided.height, state.time_ms, content, turn.rows)
        return offered

    def _list_accused(self, decided: Proposal, tossed: Tossed) -> tuple[NodeId, ...]:
        current = self._replica.state.council
        accused = {*filter(None, map(current.account_at, decided.offenders)), *tossed.cheats, *self._state.accused}
        return tuple(sorted(accused.difference(current.banned)))

    def _read_entries(self, entries: Sequence[bytes]) -> Submissions:
        submissions = Submissions([], {}, defaultdict(set))
        for data in entries:
            try:
                entry = self._reader.take(self._replica.state, data)
            except Exception as error:
                self._node.fault_log.write(logging.INFO, "proposer", _describe(error), kind="bad entry")
                continue
            submissions.stamps.update(entry.stamps)
            for tx in entry.transactions:
                submissions.add(tx, entry.courier)
        return submissions

    def _produce(self, submissions: Submissions, context: BlockContext, verify: Verify, turn: Turn) -> Produced:
        state, journal = self._replica.state, self._replica.journal
        with contextlib.suppress(Exception):  # the search for the failing transaction raises it again
            return produce_block(state, journal, submissions.transactions, context, verify)
        journal.truncate(state.events)
        submissions.transactions[:] = self._drop_failing(submissions, context, verify, turn)
        return produce_block(state, journal, submissions.transactions, context, verify)

    def _drop_failing(
        self, submissions: Submissions, context: BlockContext, verify: Verify, turn: Turn
    ) -> list[AuthenticatedTx]:
        """Drop and refuse the transactions that raise an unexpected error, which would crash all validators."""
        begun, harmless = begin_block(self._replica.state, context), []
        state = begun.applied.state if begun else self._replica.state
        for tx in submissions.transactions:
            try:
                state = apply(state, tx, context, verify).state
                harmless.append(tx)
            except OtherVersion:
                raise  # this release is too old for the block, and must not decide it
            except Exception as error:
                self._node.fault_log.write(logging.ERROR, tx.signer.hex()[:8], _describe(error), kind="unforeseen")
                self._replica.refuse_unforeseen(tx, submissions, turn)
        return harmless

    async def commit(self) -> int:
        self._saving = asyncio.get_running_loop().create_future()
        self._node.put(partial(self._save, self._saving))
        await asyncio.shield(self._saving)
        return self._offered.height_before(self._replica.state.time_ms - self._replica.pace.keep_ms)

    def _save(self, saved: asyncio.Future[None], turn: Turn) -> None:
        assert self._decided is not None
        (agreed, committed_state, collected), self._decided = self._decided.result(), None
        offer = self._offered.add(committed_state) if committed_state.offered.height == agreed.height else []
        self.height = agreed.height
        self._state = committed_state
        self._node.attempt(self._node.node_id, self._committed, turn)
        # The block is decided, so send the responses before the save: they hold even if this node loses the block.
        collected.now, collected.later = collected.now + collected.later, []
        turn.take(collected)
        for row in (committed_state.row(agreed.height), *offer):
            turn.save(*row)
        turn.after.append(partial(saved.set_result, None))

    # Snapshots

    async def snapshots(self) -> list[SnapshotOffer]:
        return self._offered.offers()

    async def load_chunk(self, height: int, number: int) -> bytes:
        return self._offered.chunk(height, number)

    async def offer_snapshot(self, offer: SnapshotOffer, agreed_hash: bytes) -> bool:
        committed_state = _verify_offer(offer, agreed_hash) if offer.height > self.height and self.is_saved else None
        self._arriving = ArrivingSnapshot(self._store, committed_state) if committed_state else None
        return committed_state is not None

    async def apply_chunk(self, number: int, chunk: bytes) -> bool:
        arriving = self._arriving
        if arriving is None or not await arriving.take(number, chunk):
            return False
        if arriving.is_complete:
            self._arriving, self._saving = None, asyncio.ensure_future(self._adopt(arriving))
            await asyncio.shield(self._saving)
        return True

    async def _adopt(self, arrived: ArrivingSnapshot) -> None:
        committed_state, height = arrived.point, arrived.point.offered.height
        await self._replica.adopt(
            bytes(arrived.content), [committed_state.row(height), *self._offered.add(committed_state)]
        )
        self.height, self._state = height, committed_state
        log.info("this validator starts from the snapshot after block %d", height)


def _verify_offer(offer: SnapshotOffer, signed_hash: bytes) -> CommittedState | None:
    if agreed_hash(offer.metadata) != signed_hash:
        return None
    committed_state = unpack(offer.metadata, CommittedState)
    return (
        committed_state
        if (committed_state.offered.height, committed_state.offered.chunks, committed_state.offered.index) == offer[:3]
        else None
    )


def _admits_validator(produced: Produced, submissions: Submissions) -> bool:
    pairs = zip(submissions.transactions, produced.replies, strict=True)
    done = (tx.value for tx, reply in pairs if reply.fresh and reply.events)
    return any(isinstance(value, Register) and value.role == VALIDATOR for value in done)


def _describe(error: Exception) -> str:
    """Return a short description of the error. Re-raise it if it comes from this node's disk, not from the input."""
    if ends_node(error):
        raise error
    return f"{type(error).__name__}: {error}"[:200]
