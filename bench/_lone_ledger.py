"""Makes jobs with the ledger alone: the real sequencer on its real store, and nobody else.

The parties are those of the ledger's tests, with the keys of a real local network. Transactions are really signed. The
statements that they quote are not, and nobody is sent an answer: neither changes what the store holds.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from tests.support.ledger_world import Deal, World
from tests.support.node_ports import node_ports

from quorate.adapters.clock import SystemClock
from quorate.adapters.storage.sqlite import SqliteStore
from quorate.crypto.batch import draw_salts, sign_bodies
from quorate.crypto.digests import body_digest, value_digest
from quorate.crypto.signing import Identity
from quorate.ledger.blocks import Reply
from quorate.ledger.rule import read_transaction
from quorate.model.codec import Value, encode, type_tag
from quorate.model.demands import Proof
from quorate.model.evidence import Signed
from quorate.model.signature import SALT_BYTES
from quorate.model.transaction import PostOffer
from quorate.model.units import Millis, NodeId
from quorate.node.config import load_genesis
from quorate.node.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.roles.ledger.history_settings import USUAL_PACE, HistorySettings
from quorate.node.roles.sequencer import Sequencer

PROVIDERS = [f"provider-{number}" for number in range(1, 5)]
TERM_MS = 3_600_000


class LaterClock(SystemClock):
    def __init__(self, ahead_ms: int) -> None:
        self._ahead_ms = ahead_ms

    def now_ms(self) -> Millis:
        return Millis(super().now_ms() + self._ahead_ms)


class LoneSequencer(Sequencer):
    def _verify(self, signed: Signed) -> None:
        """Believes every quoted statement."""

    def _tell(self, reply: Reply, submitters: set[NodeId], turn: Turn) -> None:
        if reply.answer.status != "ok":
            raise SystemExit(f"the ledger answered {reply.answer.status} {reply.answer.detail}")

    async def block(self, who: Identity, values: Sequence[Value]) -> None:
        """Returns when a block with these transactions is saved."""
        encoded = ((type_tag(value), encode(value)) for value in values)
        bodies = [(name, body_digest(name, body), body) for name, body in encoded]
        signed, stamp = sign_bodies(who, self.node.network, bodies, draw_salts(os.urandom, len(bodies)))
        saved = asyncio.Event()

        def post(turn: Turn) -> None:
            self.node.stamps.add(stamp, who.node_id)
            for one in signed:
                self._take(read_transaction(one))
            turn.after.append(saved.set)

        self.node.put(post)
        await saved.wait()


def identity(home: Path, name: str) -> Identity:
    return Identity.from_bytes((home / name / "identity.key").read_bytes())


@contextlib.asynccontextmanager
async def lone_sequencer(
    home: Path, pace: HistorySettings = USUAL_PACE, ahead_ms: int = 0
) -> AsyncIterator[LoneSequencer]:
    genesis, who = load_genesis(home), identity(home, "sequencer")
    store = SqliteStore(home / "sequencer" / "store.db")
    ports = node_ports(genesis, who.node_id)._replace(store=store, clock=LaterClock(ahead_ms))
    node = Node(genesis, value_digest(genesis), who, ports)
    node.expiry_index.believed_ms = ports.clock.now_ms()  # as if the node had run all the time
    sequencer = node.take(LoneSequencer(node, pace))
    await node.start()
    try:
        yield sequencer
        await asyncio.sleep(0.2)  # a snapshot may be under way
    finally:
        await node.close()


class Unsigned:
    """Statements of the size that they have in a batch of 32."""

    def sign(self, who: Identity, value: Value) -> Signed:
        place = {"stamp": bytes(32), "index": 0, "salt": bytes(SALT_BYTES), "path": (bytes(32),) * 5}
        return Signed(noun=type_tag(value), body=encode(value), signer=who.node_id, **place)


class Parties(World):
    """A requester, its node and four providers."""

    def __init__(self, home: Path, replicas: int) -> None:
        super().__init__()
        self.genesis = load_genesis(home)
        self.network, self.signatures, self.now = value_digest(self.genesis), Unsigned(), SystemClock().now_ms()
        self.requester, self.node = identity(home, "client"), identity(home, "node")
        self.providers = [identity(home, name) for name in PROVIDERS]
        self.identities = {who.node_id: who for who in (self.requester, self.node, *self.providers)}
        self.settled = 0
        self._proof = Proof(method="quorum" if replicas > 1 else "trust", replicas=replicas, threshold=0, one_in=1)

    async def post_offers(self, ledger: LoneSequencer) -> None:
        for who in self.providers:
            offer = self.offers[who.node_id] = self.offer(who)
            await ledger.block(who, [PostOffer(network=self.network, offer=self.signatures.sign(who, offer))])

    async def open_jobs(self, ledger: LoneSequencer, count: int) -> list[Deal]:
        self.state, self.now = ledger.state, SystemClock().now_ms()
        roster, jobs = self.roster(), [self.job(proof=self._proof) for _ in range(count)]
        terms = {"bond_micro": self.genesis.bond_micro, "settle_by_ms": self.now + TERM_MS}
        agreements = [self.agreement(job, roster, **terms) for job in jobs]
        await ledger.block(self.node, [self.order(*pair, roster) for pair in zip(jobs, agreements, strict=True)])
        self.state = ledger.state
        return [Deal(self, one, self.state.escrows[value_digest(one)].opened) for one in agreements]

    async def settle_jobs(self, ledger: LoneSequencer, deals: Sequence[Deal]) -> None:
        await ledger.block(self.node, [deal.settle([*map(deal.claim, deal.cohort())]) for deal in deals])
        self.settled += len(deals)
