"""A whole role, which reads a message and has a machine with its own effect. Copy it to begin a new one."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

import msgspec
import pytest
from tests.world.simulation.world import World, play

from quorate.messaging.envelopes import Message
from quorate.model.serialization.codec import Value, decode
from quorate.model.signing.signed_statements import Hello
from quorate.model.units import Millis, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.node import Node
from quorate.node.role import MessageHandler, Role
from quorate.node.state_machines import MachineKind, Machines, RetentionRule

pytestmark = pytest.mark.slow


WAIT_MS = 60_000


class Reminder(msgspec.Struct, frozen=True):
    due_ms: Millis | None


class Ring(msgspec.Struct, frozen=True):
    """The effect."""


def step(state: Reminder, event: str, now: Millis) -> tuple[Reminder, tuple[Ring, ...]]:
    return (Reminder(None), (Ring(),)) if event == "tick" else (state, ())


REMINDER: MachineKind[Reminder, str, Ring] = MachineKind(
    noun="reminder",
    form=Reminder,
    step=step,
    deadline=lambda state: state.due_ms,
    must_save=lambda before, after: True,
    is_over=lambda state: state.due_ms is None,
    tick=lambda: "tick",
    restarted="restarted",
    retention_rule=RetentionRule(days=2),
)


class Bell(Role):
    """Rings once, a minute after the first greeting of a sequencer."""

    name = "bell"

    def __init__(self, node: Node) -> None:
        self.node = node
        self.reminders = Machines(node, REMINDER, self._carry_out)
        self.rung: list[NodeId] = []

    def message_handlers(self) -> Mapping[type[Value], MessageHandler]:
        return {Hello: self._greeted}

    def _greeted(self, letter: Message, turn: Turn) -> None:
        if decode(letter.body, Hello).role == "sequencer" and not self.reminders.knows(letter.sender):
            self.reminders.begin(letter.sender, Reminder(Millis(self.node.now() + WAIT_MS)), (), turn)

    def _carry_out(self, key: bytes, effects: tuple[Ring, ...], turn: Turn) -> None:
        for _ in effects:
            turn.after.append(lambda: self.rung.append(NodeId(key)))


def test_its_machine_outlasts_a_kill_and_the_world_waits_for_its_end() -> None:
    async def story(world: World) -> None:
        computer = world.computers["p00"]
        await asyncio.sleep(5)
        before = dict(computer.node.roles[-1].reminders.live)
        await computer.kill()
        await computer.start()
        assert await world.result(await world.submit(world.draft(b"abc", "trust"))) == b"cba"
        assert computer.node.roles[-1].reminders.live == before != {}

    world = play(story, providers=1, roles={"p00": Bell})
    assert world.computers["p00"].node.roles[-1].rung == [world.computers["sequencer"].node_id]


def test_a_name_that_another_role_has_is_refused() -> None:
    async def story(world: World) -> None:
        node = world.computers["p00"].node
        with pytest.raises(AssertionError, match="offer"):
            node.alarm("offer", lambda key, turn: None)
        with pytest.raises(AssertionError, match="lease"):
            Machines(node, REMINDER._replace(noun="lease"), lambda key, effects, turn: None)

    play(story, providers=1)
