"""Connects a provider to its enclave. It responds to attestation challenges, passes encrypted jobs in, and drains the
node if the enclave's code changes. Only ciphertext passes through here."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from functools import partial
from typing import TYPE_CHECKING

from msgspec.structs import replace

from quorate.enclave import messages
from quorate.errors import WorldError
from quorate.messaging.envelopes import Message
from quorate.model.enclave import EnclaveChallenge, MemberEvidence
from quorate.model.serialization.codec import decode
from quorate.model.units import Digest, Millis, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node

if TYPE_CHECKING:
    from quorate.enclave.launcher import Launcher

log = logging.getLogger("quorate.node")

WAITING_MAX = 128
"""How many challenges from one node may be queued. Further ones are dropped; an honest node retries."""
PAUSE_S = 0.01
"""The pause after each response, so that a flood of challenges uses only a part of one core."""
POLL_S, IDLE_POLL_S = 0.08, 60.0


class EnclaveHost:
    """Drives a provider's enclave. `running` holds the agreements whose guests have started in the enclave."""

    def __init__(self, node: Node, launcher: Launcher) -> None:
        self.launcher = launcher
        self.running: set[bytes] = set()
        self._node = node
        self._waiting: dict[NodeId, dict[EnclaveChallenge, None]] = {}
        self._wakeup = asyncio.Event()
        launcher.changed = self._drain

    async def open(self) -> None:
        if failed := await self.launcher.self_test():
            log.error("self-test of the enclave failed, so it is not offered: %s", failed)

    def challenged(self, message: Message, turn: Turn) -> None:
        challenge = decode(message.body, EnclaveChallenge)
        waiting = self._waiting.setdefault(message.sender, {})
        if len(waiting) < WAITING_MAX:
            waiting[challenge] = None
        self._wakeup.set()

    async def serve(self) -> None:
        """Respond to the queued challenges round-robin by node, so that no node can starve another."""
        while True:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._wakeup.wait(), IDLE_POLL_S if self.launcher.enclave else None)
            self._wakeup.clear()
            while self._waiting:
                waiting = self._waiting.pop(sender := next(iter(self._waiting)))
                del waiting[challenge := next(iter(waiting))]
                if waiting:
                    self._waiting[sender] = waiting
                await self._answer(sender, challenge)
                await asyncio.sleep(PAUSE_S)
            await self.launcher.close_if_unused()

    async def _answer(self, sender: NodeId, challenge: EnclaveChallenge) -> None:
        node = self._node
        if self.launcher.offer is None:
            return
        until_ms = min(challenge.until_ms, node.ports.clock.now_ms() + node.genesis.term_ms_max)
        try:
            found = await self.launcher.answer(node.node_id, replace(challenge, until_ms=Millis(until_ms)))
        except (WorldError, OSError) as error:
            node.fault_log.write(
                logging.WARNING, "enclave", f"the enclave produced no attestation evidence: {error!r}", kind="evidence"
            )
        else:
            node.put(partial(_send, sender, found))

    async def run(self, order: messages.RunSealed, program: Digest) -> tuple[messages.SealedRun, MemberEvidence] | str:
        """Run a job. Return the encrypted outcome and its evidence, or the reason for failure ("" if cancelled)."""
        polling = asyncio.ensure_future(self._await_start(order.agreement))
        try:
            done = await self.launcher.ask(order)
            if not isinstance(done, messages.SealedRun):
                return done.reason if isinstance(done, messages.NoRun) else "its enclave gave a wrong answer"
            return done, await self.launcher.vouch(order, program, done.body, done.key)
        except WorldError as error:
            return error.message
        finally:
            polling.cancel()
            self.running.discard(order.agreement)

    async def _await_start(self, agreement: Digest) -> None:
        with contextlib.suppress(WorldError):
            await asyncio.sleep(POLL_S)
            while await self.launcher.ask(messages.LookAtRun(agreement)) != messages.RunSeen(is_running=True):
                await asyncio.sleep(3 * POLL_S)
            self.running.add(agreement)

    async def cancel(self, agreement: bytes) -> None:
        with contextlib.suppress(WorldError):
            await self.launcher.ask(messages.StopRun(Digest(agreement)))

    def _drain(self) -> None:
        fix = "check the installation, start the node again, then quorate node resume"
        log.error("the code of the enclave has changed, so this node is drained; fix: %s", fix)
        if self._node.drain.wish == "serving":
            self._node.spawn(self._node.drain.change("drained"))


def _send(peer: NodeId, found: MemberEvidence, turn: Turn) -> None:
    turn.send(peer, found, after_save=False)
