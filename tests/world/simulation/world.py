"""A whole network in one process on virtual time: the production nodes, unchanged, over wires, disks and guests of the
world.

    async def story(world: World) -> None:
        job = await world.submit(world.draft(b"abc"))
        assert await world.result(job) == b"cba"

    play(story, seed=1, weather=Weather(drop_per_mille=50), members={"silence": 1})

Safety is checked at every durable block, at every saved job and at every message. When the story is over the faults
stop, and then every job that was submitted must come to its end in bounded time. One seed is one run.
"""

from __future__ import annotations

import asyncio
import contextlib
import tempfile
from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from blake3 import blake3
from tests.support.values import made
from tests.world.attacks.liars import Liar
from tests.world.simulation.checks import Jobs, Money, Statements, Violation, must
from tests.world.simulation.clock import Life, VirtualLoop
from tests.world.simulation.computers import Computer
from tests.world.simulation.customers import customer, virtual_time
from tests.world.simulation.genesis import FOUNDER
from tests.world.simulation.guests import NAMED_FILE_CONTENT, PROGRAM, output
from tests.world.simulation.randomness import seeded_libraries
from tests.world.simulation.storm import Storm
from tests.world.simulation.town import Cast, Town
from tests.world.simulation.weather import FAIR, Weather
from tests.world.simulation.wire import Wire

from quorate import Job
from quorate.client.client import Client
from quorate.client.draft import Draft, ResourceLimits
from quorate.errors import JobError, NoNetwork, WorldError
from quorate.jobs.requester.state import JobState
from quorate.model.effects import Post
from quorate.model.market.discovery import WANTED
from quorate.model.serialization.codec import Value
from quorate.model.transaction import Answer, Register, Remove
from quorate.model.units import JobId, NodeId
from quorate.node.loop.loop_turn import Turn
from quorate.node.role import Role
from quorate.node.state_machines import Machines
from quorate.ports import Row

STORY_S = 1_200
LATEST_END_S = 1_800
"""After the faults stop: every clock of three rounds with replacements, then the windows of the ledger."""
RETRY_S = 0.3
MEMORY = Path("/dev/shm")
"""Where the customers' key files need no disk."""
LIMITS = ResourceLimits(run_ms=4_000)
CLOCKS_MS = {"transfer_ms": 40_000, "verify_ms": 40_000}
"""Short, so that the patience of members whose node is gone is over soon."""


class Habits(NamedTuple):
    """How customers are. `proofs` are drawn with equal odds."""

    jobs_per_second: float = 4
    proofs: tuple[str, ...] = ("quorum of 3",)
    private_per_mille: int = 100
    cancel_per_mille: int = 0


HABITS = Habits()


class _Asker(Role):
    status = ""

    def on_ledger_response(self, key: bytes, transaction: Value, answer: Answer, turn: Turn) -> None:
        self.status = answer.status


class World:
    """`submitted` are the jobs that were acknowledged, with the draft of each."""

    def __init__(self, town: Town, folder: Path) -> None:
        self.town = town
        self.wire = Wire(town.dice("wire"))
        self.broken: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.submitted: dict[str, Draft] = {}
        self.money = Money(town.genesis, town.liars(), frozenset(town.identities[n].node_id for n in town.customers))
        self.jobs = Jobs(town.liars())
        self.statements = Statements(town.liars())
        self._trace = blake3()
        self._keys = 0
        self._folder = folder
        self._liars = town.liars()
        self._names = {town.identities[name].node_id: name for name in town.names}
        self.wire.taps += [self._guarded(self._heard), self._count]
        self.computers = {name: self._computer(name) for name in town.names}
        self.customers: list[Client] = [
            customer(node, town.identities[user], town.genesis, folder / user, town.dice(user))
            for node, user in zip(self.nodes, town.customers, strict=True)
        ]

    def _computer(self, name: str) -> Computer:
        computer = Computer(
            name, self.town.identities[name], self.town.genesis, self.wire, partial(self.town.node, name)
        )
        computer.equip(self.town.weather, self.town.dice(name), self._watcher(name))
        return computer

    # Members

    async def join(self, name: str, operator: str = "", neighbourhood: str = "") -> Computer:
        """The authority admits a provider (`p07`), a validator, or the next node with its customer (`node1`). Then its
        computer starts."""
        town, operator = self.town, operator or name
        user, computer = town.settle(name), self._computer(name)
        role = {"n": "node", "p": "provider", "v": "validator"}[name[0]]
        words = {"role": role, "name": name, "operator": operator, "neighbourhood": neighbourhood or operator}
        wish = made(Register, network=town.network, bundle=computer.identity.bundle, user=user and user.bundle, **words)
        assert await self.post(FOUNDER, wish) == "ok"
        self._names[computer.node_id] = name
        self.computers[name] = computer
        if user:
            self.customers.append(customer(computer, user, town.genesis, self._folder / name, town.dice(f"at {name}")))
        await computer.start()
        return computer

    async def remove(self, name: str) -> None:
        """The authority removes a member. Its computer stays on."""
        wish = Remove(network=self.town.network, account=self.computers[name].node_id)
        assert await self.post(FOUNDER, wish) == "ok"

    async def post(self, name: str, transaction: Value) -> str:
        """The ledger's status for a transaction of this node, which may be killed meanwhile."""
        asker, computer, asked = _Asker(), self.computers[name], None
        while not asker.status:
            if computer.up and asked is not computer.node:
                asked = computer.node
                asked.put(partial(asked.transactions.post, asker, b"", Post(transaction)))
            await asyncio.sleep(0.05)
        return asker.status

    # Checks

    def _watcher(self, name: str) -> Callable[[Row], None]:
        if name.startswith("v"):
            return self._guarded(self.money.replicated)
        if name == "sequencer":
            money = self.money
            return self._guarded(
                lambda row: money.replicated(row) if money.state.has_validators else money.durable(row)
            )
        return self._guarded(self.jobs.durable) if name in self.town.nodes else lambda row: None

    def _guarded(self, rule: Callable[..., None]) -> Callable[..., None]:
        """A broken rule ends the run, wherever it was found out."""

        def guarded(*given: object) -> None:
            try:
                rule(*given)
            except Violation as found:
                if not self.broken.done():
                    self.broken.set_exception(found)

        return guarded

    def _heard(self, source: NodeId, target: NodeId, envelope: bytes) -> None:
        letters = self.statements.heard(source, envelope)
        for computer in filter(None, map(self.computers.get, self.town.ways if letters else ())):
            role = getattr(computer, "role", None)
            if isinstance(role, Liar) and role.listens and computer.up and computer.node_id != source:
                for noun, value in letters:
                    role.overheard(source, noun, value)

    def _count(self, source: NodeId, target: NodeId, envelope: bytes) -> None:
        self._trace.update(b"%r %b %b %d" % (asyncio.get_running_loop().time(), source, target, len(envelope)))
        self._trace.update(envelope)

    def trace(self) -> str:
        """The same for two runs if and only if the same was said at the same times."""
        return self._trace.hexdigest()[:16]

    # Work

    @property
    def nodes(self) -> list[Computer]:
        """The computers of requesters' nodes."""
        return [self.computers[name] for name in self.town.nodes if name in self.computers]

    async def begin(self) -> None:
        """Everybody is up, and every offer stands and is known. In a large world, a node knows all that it wants."""
        for computer in self.computers.values():
            await computer.start()
        offers = len(self.town.offering)
        async with asyncio.timeout(60):
            while any(node.role.market.standing_offers() < min(offers, WANTED) for node in self.nodes):
                await asyncio.sleep(0.1)
            while offers > WANTED and len(self.money.state.offers) < offers:
                await asyncio.sleep(0.1)

    def draft(self, given: bytes, proof: str = "quorum of 3", *, private: bool = False) -> Draft:
        """A job that writes its input backwards. `proof` is as in `trust`, `rerun 1 in 4`, `confirm`, `quorum of 3`,
        `quorum 2 of 3`."""
        numbers = [int(word) for word in proof.split() if word.isdigit()]
        job = Job.builder().wasm(PROGRAM).limits(LIMITS).timeouts(**CLOCKS_MS)
        if proof.startswith("quorum"):
            job = job.proof("quorum", threshold=numbers[0] if len(numbers) > 1 else 0).replication(numbers[-1])
        elif proof.startswith("confirm"):
            job = job.proof("confirm").replication(numbers[0] if numbers else 3)
        elif proof.startswith("rerun"):
            job = job.proof("rerun", one_in=numbers[-1])
        else:
            job = job.proof("trust")
        return (job.private_input(given).with_ownership_proof() if private else job.public_input(given)).build()

    async def submit(self, draft: Draft, place: int = 0) -> str:
        """Asks until the node has acknowledged the job, under one key. A job that ended before it was drawn is one
        too."""
        self._keys += 1
        key = f"key {self._keys}"
        while True:
            try:
                job = await self.customers[place].submit(draft, key)
                break
            except (WorldError, NoNetwork):
                await asyncio.sleep(RETRY_S)
        self.submitted[job] = draft
        return job

    async def result(self, job: str, place: int = 0) -> bytes:
        """What the job wrote, opened and checked by its customer. Raises the error it ended with."""
        while True:
            try:
                return (await self.customers[place].wait(job)).decrypt()
            except (WorldError, NoNetwork):
                await asyncio.sleep(RETRY_S)

    async def work(self, jobs: int, habits: Habits = HABITS) -> None:
        """So many jobs, each by a customer who asks until it is acknowledged, and sometimes cancels it."""
        dice = self.town.dice("work")
        asked = []
        for number in range(jobs):
            await asyncio.sleep(dice.expovariate(habits.jobs_per_second))
            private = dice.randrange(1000) < habits.private_per_mille
            draft = self.draft(b"input %d" % number, dice.choice(habits.proofs), private=private)
            cancel_s = dice.uniform(0, 6) if dice.randrange(1000) < habits.cancel_per_mille else None
            asked.append(asyncio.ensure_future(self._order(draft, dice.randrange(len(self.customers)), cancel_s)))
        await asyncio.gather(*asked)

    async def _order(self, draft: Draft, place: int, cancel_s: float | None) -> None:
        with contextlib.suppress(JobError):
            job = await self.submit(draft, place)
            if cancel_s is not None:
                await asyncio.sleep(cancel_s)
                with contextlib.suppress(WorldError, NoNetwork):
                    await self.customers[place].cancel(job)

    def ends(self) -> Counter[str]:
        """How many jobs ended how."""
        return Counter(state.state for state in self.jobs.states.values())

    # The end

    async def finish(self) -> None:
        """Liveness: without faults every job comes to its end, every lease and every escrow too."""
        end_s = asyncio.get_running_loop().time() + LATEST_END_S
        while (left := self.unfinished()) and asyncio.get_running_loop().time() < end_s:
            await asyncio.sleep(1)
        must(not left, "everything comes to its end", "; ".join(left[:4]))
        for job, draft in self.submitted.items():
            must(JobId(bytes.fromhex(job)) in self.jobs.states, "an acknowledged job is never lost", job[:8])
            await self._open(self.jobs.states[JobId(bytes.fromhex(job))], draft)
        self.money.finish()

    async def _open(self, state: JobState, draft: Draft) -> None:
        """Only its customer can tell whether the result of a private job is right."""
        is_opened = draft.private or draft.votes_on_files
        if is_opened and not state.value.parts and state.accepted and state.value.core.node not in self._liars:
            place = self.town.nodes.index(self._names[state.value.core.node])
            if draft.votes_on_files:
                files = (await self.customers[place].wait(state.job_id.hex())).files()
                is_right = set(files.values()) == {NAMED_FILE_CONTENT}
            else:
                is_right = await self.result(state.job_id.hex(), place) == output(draft.input)
            if not is_right:
                self.jobs.found_wrong(state)

    def unfinished(self) -> list[str]:
        """What honest nodes still have under way, one line each. Raises Violation for a node that has failed."""
        found = [f"escrow {key.hex()[:8]} is open" for key in self.money.open]
        for name, computer in self.computers.items():
            must(not computer.faults(), "no task of a node ends by an exception", f"{name}: {computer.faults()}")
            account = self.money.state.accounts.get(computer.node_id)
            if computer.node_id in self._liars or name == "sequencer" or (account and account.removed):
                continue
            parts = [part for role in computer.node.roles for part in vars(role).values()]
            live = [item for part in parts if isinstance(part, Machines) for item in part.live.items()]
            found += [f"{name} has {key.hex()[:8]} in {getattr(state, 'stage', state)}" for key, state in live]
            found += [f"{name} waits for the ledger"] * bool(computer.node.transactions.pending)
        return found


Story = Callable[[World], Awaitable[None]]


def play(story: Story, *, seed: int = 1, weather: Weather = FAIR, cast: Cast | None = None, **parts: Any) -> World:
    """Runs `story` in a fresh world, then lets it come to its end. Raises Violation where a rule breaks. `parts` are
    those of a `Cast`. A story that goes on for longer than its `longest_s` never ends."""
    longest_s = parts.pop("longest_s", STORY_S)
    loop = VirtualLoop()
    try:
        with (
            tempfile.TemporaryDirectory(dir=MEMORY if MEMORY.is_dir() else None) as folder,
            virtual_time(),
            seeded_libraries(seed),
        ):
            return loop.run_until_complete(
                _play(story, Town(cast or Cast(**parts), weather, seed), Path(folder), longest_s)
            )
    finally:
        loop.close()


async def _play(story: Story, town: Town, folder: Path, longest_s: float) -> World:
    world = World(town, folder)
    everything = Life("world")
    told = everything.begin(_tell(story, world, longest_s))
    try:
        await asyncio.wait([told, world.broken], return_when=asyncio.FIRST_COMPLETED)
        if world.broken.done():
            world.broken.result()
        told.result()
    finally:
        for computer in world.computers.values():
            await computer.life.end()
        await everything.end()
    return world


async def _tell(story: Story, world: World, longest_s: float) -> None:
    await world.begin()
    storm = Storm(world.town.weather, world.computers, world.wire, world.town.dice("storm"))
    storm.begin()
    told = asyncio.ensure_future(story(world))
    await asyncio.wait([told], timeout=longest_s)
    must(told.done(), "everything comes to its end", "the story goes on")
    told.result()
    await storm.calm()
    await world.finish()
