"""Channels on the real ledger: one channel for examples, and bursts of random operations for the audit."""

from __future__ import annotations

from dataclasses import dataclass, field
from itertools import count
from random import Random
from typing import Any

from msgspec.structs import replace
from tests.support.ledger.ledger_auditor import Auditor
from tests.support.ledger.ledger_world import World

from quorate.crypto.digests import value_digest
from quorate.crypto.signing import Identity
from quorate.ledger.channels import channel_id
from quorate.model.payments.channel import ChannelDrawn, DrawChannel, OpenChannel, Voucher
from quorate.model.serialization.codec import Value, decode
from quorate.model.signing.signed_statements import Signed

_NONCES = count()


@dataclass
class Pipe:
    """One channel. `signed` has the sum of each voucher that its payee was given."""

    world: World
    payer: Identity
    node: Identity
    payee: Identity
    amount: int
    is_watched: bool = True
    signed: list[int] = field(default_factory=lambda: [0])
    got: int = 0

    def __post_init__(self) -> None:
        nonce, until = next(_NONCES).to_bytes(32), self.world.now + 60_000
        self.order = OpenChannel(self.world.network, self.node.node_id, self.payee.node_id, self.amount, until, nonce)
        self.id = channel_id(self.payer.node_id, value_digest(self.order))

    def voucher(self, paid: int, signer: Identity | None = None, **changes: Any) -> Signed:
        """No two are equal, so no draw is the repetition of another."""
        voucher = Voucher(self.world.network, self.id, paid, next(_NONCES).to_bytes(8), 0, last=False)
        return self.world.signatures.sign(signer or self.node, replace(voucher, **changes) if changes else voucher)

    def draw(self, voucher: Signed | int | None, then: Any = "stay") -> DrawChannel:
        return DrawChannel(
            self.world.network, self.id, self.voucher(voucher) if isinstance(voucher, int) else voucher, then
        )


def opened(world: World, amount: int = 1_000) -> Pipe:
    pipe = Pipe(world, world.requester, world.node, world.providers[0], amount)
    assert world.status(pipe.payer, pipe.order) == "ok"
    return pipe


class Bursts:
    """Many operations on channels in one block, by honest and by cheating parties. A payee that `is_watched` posts its
    highest voucher once the payer has closed. It must get exactly that sum."""

    def __init__(self, world: World, audit: Auditor, dice: Random, payers: list[Identity]) -> None:
        self.world, self.audit, self.dice, self.payers = world, audit, dice, payers
        self.everybody = [*payers, *world.providers]
        self.open: list[Pipe] = []
        self.statuses: dict[str, int] = {}
        self.operations = self.paid_exactly = 0
        self._batch: list[tuple[Pipe, Identity, Value, str]] = []

    def burst(self, size: int) -> None:
        self._batch = []
        while len(self._batch) < size:
            self._operate()
        for pipe in [pipe for pipe in self.open if pipe.is_watched and self.audit.channels[pipe.id].ends]:
            self._draw(pipe, pipe.payee, pipe.signed[-1], self.dice.choice(["stay", "close"]))
        replies = self.world.block([self.world.tx(who, value) for _, who, value, _ in self._batch]).replies
        for (pipe, _, value, status), reply in zip(self._batch, replies, strict=True):
            assert reply.answer.status == status, value
            self.statuses[status] = self.statuses.get(status, 0) + 1
            if status == "ok" and isinstance(value, DrawChannel):
                self._drawn(pipe, decode(reply.events[0].event, ChannelDrawn))
        self.operations += len(self._batch)

    def _drawn(self, pipe: Pipe, event: ChannelDrawn) -> None:
        pipe.got += event.amount_micro
        assert pipe.got <= pipe.signed[-1]
        if event.ended and pipe.is_watched:
            assert (pipe.got, event.refund_micro) == (pipe.signed[-1], pipe.amount - pipe.signed[-1])
            self.paid_exactly += 1

    def _operate(self) -> None:
        dice, luck = self.dice, self.dice.random()
        if len(self.open) < 40 and (luck < 0.15 or not self.open):
            return self._open()
        pipe = dice.choice(self.open)
        if not self.audit.channels[pipe.id].ends:  # a payee works only for a channel that is not closing
            pipe.signed.append(min(pipe.amount, pipe.signed[-1] + dice.randint(0, 300)))
        anyone, old = dice.choice(self.everybody), dice.choice(pipe.signed)
        if luck < 0.55:
            return self._draw(pipe, dice.choice([pipe.payee, anyone]), dice.choice([old, pipe.signed[-1]]), "stay")
        if luck < 0.62:
            return self._draw(pipe, dice.choice([pipe.payer, pipe.node]), old, "close")
        if luck < 0.66:
            return self._draw(pipe, pipe.payee, pipe.signed[-1], "close") if pipe.is_watched else None
        if luck < 0.85:
            return self._draw(pipe, dice.choice([pipe.payer, anyone]), old, "end")
        return self._forge(pipe)

    def _open(self) -> None:
        payer, node, payee = *self.dice.choices(self.payers, k=2), self.dice.choice(self.world.providers)
        amount = self.dice.choice([0, 10**12, *(self.dice.randint(1, 3_000) for _ in range(8))])
        pipe = Pipe(self.world, payer, node, payee, amount, is_watched=self.dice.random() < 0.9)
        status = self.audit.open_channel(pipe.id, (payer.node_id, node.node_id, payee.node_id), amount)
        self._batch.append((pipe, payer, pipe.order, status))
        self.open += [pipe] * (status == "ok")

    def _draw(self, pipe: Pipe, who: Identity, paid: int, then: str) -> None:
        window_ms = self.world.genesis.channel_window_ms
        status = self.audit.draw_channel(pipe.id, who.node_id, paid, then, (self.world.now, window_ms))
        self._batch.append((pipe, who, pipe.draw(paid, then), status))
        if pipe.id not in self.audit.channels:
            self.open = [other for other in self.open if other is not pipe]
            self._batch.append((pipe, pipe.payee, pipe.draw(pipe.amount), "unknown_channel"))

    def _forge(self, pipe: Pipe) -> None:
        makers = {
            "voucher_too_high": lambda: pipe.voucher(pipe.amount + 1),
            "voucher_foreign": lambda: pipe.voucher(pipe.amount, channel=bytes(32)),
            "wrong_signer": lambda: pipe.voucher(pipe.amount, pipe.payee),
            "bad_signature": lambda: replace(pipe.voucher(pipe.amount, pipe.payee), signer=pipe.node.node_id),
        }
        status = self.dice.choice(list(makers))
        self._batch.append((pipe, pipe.payee, pipe.draw(makers[status](), self.dice.choice(["stay", "close"])), status))
