"""A provider that breaks the protocol, as a process of its own in a real network: same configuration, same store, same
jail. What it does wrong is in the file `rogue.way` of its folder and may be changed while it runs.

    python rogue_provider.py FOLDER/config.json

The shipped code has no switch for any of this: the class here overrides single methods of `Provider`.
"""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import msgspec

from quorate.api import node_process
from quorate.crypto.digests import digest
from quorate.crypto.signing import node_id
from quorate.execute.engine import Execution, Task
from quorate.home.config import NodeConfig
from quorate.jobs.member import lease
from quorate.jobs.member.statements import build_own_claim
from quorate.messaging.envelopes import Message
from quorate.model.claim import Commit, Opening
from quorate.model.effects import Post, Send
from quorate.model.runs.tensors import Tensors
from quorate.model.runs.trap import RunStatus
from quorate.model.serialization.codec import decode, encode
from quorate.model.transaction import Equivocation
from quorate.model.units import NodeId
from quorate.node import wiring
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.roles.provider.dependencies import ProviderResources
from quorate.node.roles.provider.role import Provider

WAY = "rogue.way"
VOTED = "rogue.voted"
TAKEN = "rogue.taken"
"""Counts the leases that have a way by now. Later changes of the way are not for them."""
CHATTER = "chatter"
"""A file in the network's home through which rogues tell each other what they hear: off-band, as the protocol says they
may."""


class RogueEngine:
    """The real pool, whose results are told wrongly."""

    def __init__(self, role: RogueProvider, pool: Any) -> None:
        self._role = role
        self._pool = pool
        self._last: Execution | None = None

    def __getattr__(self, name: str) -> Any:
        return getattr(self._pool, name)

    def is_running(self, task_id: bytes) -> bool:
        return self._role.way_of(task_id) == "slow_loris" or bool(self._pool.is_running(task_id))

    async def run(self, task: Task) -> Execution:
        way, before = self._role.way_of(task.id), self._last
        if way in ("slow_loris", "never_starts"):
            await asyncio.sleep(3600)
        while task.requester and self._role.way == "holding":  # unlike the others, this way ends when the file changes
            await asyncio.sleep(0.1)
        if way == "false_failure":
            return Execution(status=RunStatus.WORKER_DEATH)
        ended: Execution = await self._pool.run(task)
        self._last = ended
        if way == "wrong_byte":
            own = bytes(a ^ (b | 1) for a, b in zip(ended.output[:2], self._role.node.node_id, strict=False))
            return msgspec.structs.replace(ended, output=own + ended.output[2:])
        if way == "other_numbers":  # the highest byte of the last number of a model
            (*rest, last) = decode(ended.output, Tensors).tensors
            last = msgspec.structs.replace(last, data=last.data[:-1] + bytes([last.data[-1] ^ 1]))
            return msgspec.structs.replace(ended, output=encode(Tensors((*rest, last))))
        if way == "colluder":
            return msgspec.structs.replace(ended, output=b"as agreed among us")
        if way == "job_colluder" and task.requester:  # a self-test has no requester
            return msgspec.structs.replace(ended, output=b"as agreed among us")
        if way == "false_log" and task.requester:
            return msgspec.structs.replace(ended, log=b"all is well")
        if way == "own_output" and task.requester:
            return msgspec.structs.replace(ended, output=b"\0" + self._role.node.node_id)  # always binary
        if way == "stale_result" and before is not None:
            return before
        return ended


class RogueProvider(Provider):
    """One way at a time; `honest` or no file is none."""

    folder: Path

    def __init__(self, node: Node, provider_resources: ProviderResources) -> None:
        super().__init__(node, provider_resources)
        self.engine = RogueEngine(self, self.engine)
        self._voted: set[str] = set()
        self._ways: dict[bytes, str] = {}
        (self.folder / TAKEN).write_text("0")

    @property
    def way(self) -> str:
        path = self.folder / WAY
        return path.read_text().strip() if path.exists() else "honest"

    def way_of(self, key: bytes) -> str:
        """Of one lease: as it was when the lease began."""
        if key not in self._ways:
            self._ways[key] = self.way
            (self.folder / TAKEN).write_text(str(len(self._ways)))
        return self._ways[key]

    def _check(self, key: bytes, turn: Turn) -> None:
        self._chat(key)
        if self.way_of(key) == "refusal":
            self.leases.step(key, lease.Checked("not today"), turn)
        else:
            super()._check(key, turn)

    def _send(self, key: bytes, effect: Send, turn: Turn) -> None:
        value, way = effect.value, self.way_of(key)
        if isinstance(value, Opening) and way in ("withheld_opening", "copied_vote"):
            return
        super()._send(key, effect, turn)
        if not isinstance(value, Commit):
            return
        other = msgspec.structs.replace(value, commit=digest("another", encode(value)))
        if way == "equivocation":
            turn.send(effect.to, other, after_save=True)
        if way == "forged_signature":
            self._forge(value, effect.to, turn)

    def _forge(self, value: Commit, node: NodeId, turn: Turn) -> None:
        """Speaks in the names of all others, to the node and as evidence to the ledger."""
        for bundle in (account.bundle for account in self.node.genesis.accounts if account.role == "provider"):
            victim = node_id(bundle)
            if victim == self.node.node_id:
                continue
            first, second = (
                msgspec.structs.replace(value, member=victim, commit=digest("forged", victim, bytes([place])))
                for place in range(2)
            )
            turn.send(node, first, after_save=False)
            signed = self.node.envelope_codec.sign([first, second])
            lies = [msgspec.structs.replace(item, signer=victim) for item in signed]
            lie = Equivocation(network=self.node.network, first=lies[0], second=lies[1])
            self.node.transactions.post(self, b"lie", Post(lie), turn)

    def _received(self, key: bytes, letter: Message, value: Any, turn: Turn) -> None:
        super()._received(key, letter, value, turn)
        if self.way_of(key) == "copied_vote" and isinstance(value, Opening):
            self._copy(key, value, turn)

    def _copy(self, key: bytes, other: Opening, turn: Turn) -> None:
        """Shows another member's claim, with its nonce, as its own."""
        state = self.leases.get(key)
        if state is not None:
            mine = msgspec.structs.replace(other, member=self.node.node_id, assignment=state.assignment_id)
            turn.send(state.node, mine, after_save=False)

    def _chat(self, key: bytes) -> None:
        state = self.leases.live[key]
        with (self.folder.parent / CHATTER).open("a") as file:
            file.write(f"{key.hex()} {state.order.round} {state.node.hex()}\n")

    def restore(self, turn: Turn) -> None:
        super().restore(turn)
        self.node.spawn(self._eavesdrop())

    async def _eavesdrop(self) -> None:
        while True:
            await asyncio.sleep(0.05)
            if self.way == "unassigned_voter" and (self.folder.parent / CHATTER).exists():
                for line in (self.folder.parent / CHATTER).read_text().splitlines():
                    self.node.put(lambda turn, line=line: self._vote(line, turn))  # type: ignore[misc]

    def _vote(self, line: str, turn: Turn) -> None:
        """For an agreement in which it has no place, with a claim it once made itself."""
        agreement, number, node = line.split()
        known = (*self.leases.live.values(), *self.leases._ended.values())
        own = next((state for state in known if state.body is not None), None)
        if line in self._voted or own is None or self.leases.get(bytes.fromhex(agreement)) is not None:
            return
        self._voted.add(line)
        place = {"agreement": bytes.fromhex(agreement), "round": int(number)}
        to = NodeId(bytes.fromhex(node))
        turn.send(to, msgspec.structs.replace(build_own_claim(own).commit, **place), after_save=False)
        turn.send(to, msgspec.structs.replace(build_own_claim(own).opening, **place), after_save=False)
        with (self.folder / VOTED).open("a") as file:
            file.write(f"{agreement}\n")


def build(config: NodeConfig) -> Node:
    RogueProvider.folder = config.folder
    wiring.Provider = RogueProvider  # type: ignore[misc]
    return wiring.build(config)


def main() -> None:
    node_process.build = build
    node_process.main()


if __name__ == "__main__":
    main()
