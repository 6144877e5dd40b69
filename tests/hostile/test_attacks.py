"""What a certified member or a plain user can send never ends a process of somebody else, and honest jobs go on.

Every test here stopped a network once. Each runs in a world of production nodes (`tests/world`), which fails when any
node has ended by an exception, when money is lost, or when honest work does not come to its end.
"""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

import msgspec
import pytest
from tests.hostile.strangers import Stranger
from tests.support.ledger.seal_keys import SOME_SEAL_KEY
from tests.world.attacks import cheats, liars
from tests.world.attacks.liars import Liar
from tests.world.simulation.computers import Computer
from tests.world.simulation.genesis import Promise
from tests.world.simulation.weather import FAIR, Weather
from tests.world.simulation.world import World, play

from quorate.crypto import batch
from quorate.crypto.batch import _stamp, leaf_digest
from quorate.crypto.digests import body_digest
from quorate.crypto.wrapping import SealKey
from quorate.errors import InvalidField, JobError
from quorate.jobs.decoded_bodies import job_of
from quorate.jobs.member.state import LeaseState, brief_of
from quorate.messaging import batch_signatures
from quorate.messaging import envelopes as envelope_codec
from quorate.model.agreement import Roster
from quorate.model.assignment import Ack, Brief, CancelOrder
from quorate.model.claim import Commit, DeliveryAck, RoundClose
from quorate.model.effects import Effect, Send
from quorate.model.job import Job
from quorate.model.serialization.codec import Value, decode, encode
from quorate.model.signing.signature import Stamp
from quorate.model.signing.signed_statements import Proven, Signed
from quorate.model.submission import Order
from quorate.model.transaction import Expire
from quorate.model.units import MIB, Digest, JobId, Millis
from quorate.node.loop.loop_turn import Turn
from quorate.node.roles.provider.role import BRIEF_BYTES_MAX, BRIEF_WAIT_MS
from quorate.node.roles.requester.job_handler import CHECKED_AT_ONCE, JobHandler

pytestmark = pytest.mark.slow


SMALL_ORDER = bytes(32)
"""An X25519 public key with which every agreement gives the same secret: libraries refuse it only when it is used."""
NOTHING = Digest(bytes(32))


async def serves(world: World, place: int = 0) -> None:
    """An honest user gets the result of a private job, soon."""
    async with asyncio.timeout(20):
        assert await world.result(await world.submit(world.draft(b"honest", private=True), place), place) == b"tsenoh"


def test_a_large_submission_does_not_hold_up_the_node(monkeypatch: pytest.MonkeyPatch) -> None:
    """Checking a private job takes 2 ms, and one submission may have 4096 of them."""
    admitted, at_once = JobHandler._admitted, [0]

    def counted(desk: JobHandler, order: Order) -> Job:
        if not at_once[-1]:
            asyncio.get_running_loop().call_soon(at_once.append, 0)
        at_once[-1] += 1
        return admitted(desk, order)

    async def story(world: World) -> None:
        jobs = await world.customers[0].submit_many([world.draft(b"%d" % number, "trust") for number in range(70)])
        assert sum(at_once) == 70
        assert max(at_once) <= CHECKED_AT_ONCE
        assert await world.result(jobs[-1]) == b"96"

    monkeypatch.setattr(JobHandler, "_admitted", counted)
    play(story, providers=3)


class SpoiltKey(SealKey):
    """A seal key whose public half parses and cannot be sealed to."""

    __slots__ = ()

    def __init__(self, seed: bytes) -> None:
        super().__init__(seed)
        self.public = self.public[:-32] + SMALL_ORDER


class CarelessNode(cheats.Cheat):
    """Takes jobs that an honest node refuses."""


def admit_careless(patch: pytest.MonkeyPatch) -> None:
    """From here on a cast may have them."""
    careful = JobHandler._admitted

    def admitted(desk: JobHandler, order: Order) -> Job:
        return job_of(order.job.body) if isinstance(desk._requester, CarelessNode) else careful(desk, order)

    patch.setattr(JobHandler, "_admitted", admitted)
    patch.setitem(cheats.KINDS, "careless", CarelessNode)


def test_a_result_key_that_nobody_can_seal_to_is_refused_at_submission(monkeypatch: pytest.MonkeyPatch) -> None:
    """F1, at the requester's node."""

    async def story(world: World) -> None:
        with monkeypatch.context() as patched:
            patched.setattr("quorate.privacy.tiers.sealed.SealKey", SpoiltKey)
            with pytest.raises(InvalidField, match="result_key"):
                await world.submit(world.draft(b"poison", private=True))
        await serves(world)

    play(story)


def test_a_job_whose_result_cannot_be_sealed_ends_no_provider(monkeypatch: pytest.MonkeyPatch) -> None:
    """F1, at the provider: the guest has run before anybody finds that its result cannot be sealed."""
    admit_careless(monkeypatch)

    async def story(world: World) -> None:
        with monkeypatch.context() as patched:
            patched.setattr("quorate.privacy.tiers.sealed.SealKey", SpoiltKey)
            job = await world.submit(world.draft(b"poison", private=True), 1)
        with pytest.raises(JobError):
            await world.result(job, 1)
        notes = [note.text for state in world.jobs.states.values() for note in state.notes]
        assert any("BadSeal" in text for text in notes), notes
        await serves(world)

    play(story, nodes=2, requesters={"careless": 1})


def test_junk_stamps_do_not_push_out_the_checkpoint_that_the_ledger_quotes() -> None:
    """F2: the answer about a settled agreement quotes the last checkpoint."""

    async def story(world: World) -> None:
        eve = Stranger(world)
        await eve.start()
        job = await world.submit(world.draft(b"to be settled"))
        await world.result(job)
        await asyncio.sleep(2)
        settled = Digest(world.nodes[0].desk.state(JobId(bytes.fromhex(job))).agreement_id)
        again = Expire(network=world.town.network, agreement=settled)
        await eve.say("sequencer", again, stamps=eve.junk_stamps(600))
        await asyncio.sleep(2)
        assert eve.heard, "the ledger answers all the same"
        await serves(world)

    play(story, strangers=1)


def test_a_silent_ledger_ends_no_node(monkeypatch: pytest.MonkeyPatch) -> None:
    """F3: more submissions than a node has its own stamps in memory, while the ledger says nothing. All of them
    complete once it is back. (It has 512; 16 here, so that the test is short.)"""
    monkeypatch.setattr(batch_signatures, "OWN_MAX", 16)

    async def story(world: World) -> None:
        await world.computers["sequencer"].kill()
        draft, submitted = world.draft(b"abc", "trust"), []
        for _ in range(50):
            submitted.append(asyncio.ensure_future(world.submit(draft)))
            await asyncio.sleep(0.05)
        await asyncio.gather(*submitted)
        assert world.computers["node0"].faults() == []
        await world.computers["sequencer"].start()

    assert play(story, providers=3).ends() == {"completed": 50}


class MalformedCloser(cheats.Cheat):
    """Closes each round over commitments that are not there."""

    def _carry_out(self, key: bytes, effects: tuple[Effect, ...], turn: Turn) -> None:
        super()._carry_out(key, tuple(map(self._spoilt, effects)), turn)

    def _spoilt(self, effect: Effect) -> Effect:
        if isinstance(effect, Send) and isinstance(effect.value, RoundClose):
            return msgspec.structs.replace(effect, value=msgspec.structs.replace(effect.value, commits=()))
        return effect


def test_a_malformed_round_close_ends_no_member(monkeypatch: pytest.MonkeyPatch) -> None:
    """F4: fewer commitments than members."""
    monkeypatch.setitem(cheats.KINDS, "malformed closer", MalformedCloser)

    async def story(world: World) -> None:
        await world.submit(world.draft(b"never opened"), 1)
        await asyncio.sleep(10)
        await serves(world)

    play(story, nodes=2, requesters={"malformed closer": 1})


class LongSalts(Liar):
    """Signs its commitments with salts of 5 MiB."""

    def __init__(self, *parts: Any) -> None:
        super().__init__(*parts)
        envelope_codec = self.node.envelope_codec
        self._plainly = envelope_codec.sign
        envelope_codec.sign = self._at_length  # type: ignore[method-assign]

    def _at_length(self, values: Sequence[Value]) -> list[Signed]:
        return [self._long(value) if isinstance(value, Commit) else self._plainly([value])[0] for value in values]

    def _long(self, value: Value) -> Signed:
        (signed,), salt = self._plainly([value]), bytes(5 * MIB)
        leaf = leaf_digest(salt, signed.noun, body_digest(signed.noun, signed.body))
        node = self.node
        stamp = node.stamps.add_own(_stamp(node.identity, node.network, 1, leaf))
        return msgspec.structs.replace(signed, salt=salt, stamp=stamp)


def test_a_long_salt_ends_no_node(monkeypatch: pytest.MonkeyPatch) -> None:
    """The settlement quotes the commitments, and would be too large for a transaction."""
    monkeypatch.setitem(liars.KINDS, "long salts", LongSalts)

    async def story(world: World) -> None:
        await serves(world)
        await asyncio.sleep(10)
        await serves(world)

    play(story, providers=4, members={"long salts": 1})


def test_more_answers_than_one_signature_covers_end_no_node(monkeypatch: pytest.MonkeyPatch) -> None:
    """Orders to cancel what never was. (One signature covers 65,536 answers; 64 here, so that the test is short.)"""
    monkeypatch.setattr(batch, "BATCH_MAX", 64)
    monkeypatch.setattr(envelope_codec, "BATCH_MAX", 64)

    async def story(world: World) -> None:
        eve = Stranger(world)
        await eve.start()
        await asyncio.sleep(1)
        network = world.town.network
        for start in range(0, 400, 40):
            keys = [Digest(number.to_bytes(32, "big")) for number in range(start, start + 40)]
            await eve.say("p00", *(CancelOrder(network=network, agreement=key) for key in keys))
        await serves(world)

    play(story, strangers=1, providers=3)


def test_a_flood_of_junk_stamps_spoils_no_private_job() -> None:
    """F6: envelopes without end, each with 600 stamps that nothing quotes."""

    async def story(world: World) -> None:
        eve = Stranger(world)
        await eve.start()
        greeting = world.nodes[0].node.hello()
        (envelope,) = eve.envelopes("node0", greeting, stamps=eve.junk_stamps(600))

        async def flood() -> None:
            while True:
                await eve.send("node0", envelope)
                await asyncio.sleep(0.004)

        flooding = asyncio.create_task(flood())
        for _ in range(2):
            await serves(world)
        flooding.cancel()

    play(story, strangers=1)


async def ends_twice_in_a_run(world: World, end: Callable[[Computer], Awaitable[None]]) -> tuple[str, LeaseState]:
    """The provider that runs a long job ends twice during the run, and starts again at once. Gives what became of its
    lease."""
    job = await world.submit(world.draft(b"long 3", "trust"))
    await asyncio.sleep(1)
    (computer,) = (c for name, c in world.computers.items() if name[0] == "p" and c.role.leases.live)
    (key,) = computer.role.leases.live
    for _ in range(2):
        assert computer.role.leases.get(key).stage == "running"
        await end(computer)
        await computer.start()
        await asyncio.sleep(0.5)
    return job, computer.role.leases.get(key)


def test_a_job_whose_runs_ended_the_process_twice_is_refused() -> None:
    """F1 in general: a cause that nobody has thought of would end the provider again at each restart."""

    async def story(world: World) -> None:
        job, left = await ends_twice_in_a_run(world, Computer.kill)
        assert (left.stage, left.refusal) == ("done", "this provider's process ended 2 times while it ran the job")
        assert await world.result(job) == b"3 gnol", "another member runs it"

    play(story)


def test_an_orderly_stop_is_not_counted_against_the_job() -> None:
    async def stopped(computer: Computer) -> None:
        await computer.node.close()
        await computer.kill()

    async def story(world: World) -> None:
        _, left = await ends_twice_in_a_run(world, stopped)
        assert (left.stage, left.runs) == ("running", 1)

    play(story, providers=1)  # after its goodbye, a reserve would take over


def test_offers_that_never_stand_are_forgotten() -> None:
    """F8: a certified member sends the node a thousand offers, and none to the ledger."""

    async def story(world: World) -> None:
        eve, node, requester = Stranger(world), world.nodes[0].node, world.nodes[0].role
        await eve.start()
        promise = Promise(world.town.network, eve.node_id, 0)
        known = len(list(node.ports.store.scan("offer")))
        for number in range(1_000):
            await eve.say("node0", promise.dated(Millis(number), SOME_SEAL_KEY))
        await asyncio.sleep(1)
        assert len(requester.offers) > 900, "they were heard"
        await asyncio.sleep(65)
        assert len(requester.offers) == 0
        assert len(list(node.ports.store.scan("offer"))) == known
        assert requester.market.standing_offers() == known
        await serves(world)

    play(story, strangers=1)


def test_an_offer_whose_letter_was_lost_is_asked_for() -> None:
    """A provider sends its offer when it meets a node. When that letter is lost the ledger still names the offer."""

    async def story(world: World) -> None:
        (computer,) = world.nodes
        await computer.kill()
        computer.equip(world.town.weather, world.town.dice("new disk"), lambda row: None)
        await asyncio.sleep(1)
        world.wire.change(Weather(drop_per_mille=1_000))
        await computer.start()
        await asyncio.sleep(1)
        assert computer.role.market.standing_offers() == 0
        world.wire.change(FAIR)
        await asyncio.sleep(5)
        assert computer.role.market.standing_offers() == len(world.town.providers)

    play(story)


def large_brief(eve: Stranger, network: Digest, number: int) -> Brief:
    """A brief of almost 4 MiB for an agreement that nobody made."""

    def said(body: bytes) -> Signed:
        return Signed(noun="junk", body=body, signer=eve.node_id, stamp=NOTHING, index=0, salt=bytes(16), path=())

    escrow = Proven(event=b"", index=0, path=(), checkpoints=(said(b""),))
    roster = Roster(network=network, entries=())
    return Brief(
        offer=None,
        job=said(bytes(4 * MIB - 4_000)),
        agreement=said(number.to_bytes(4, "big")),
        escrow=escrow,
        roster=roster,
    )


def test_briefs_that_no_assignment_follows_fill_no_memory() -> None:
    """A provider holds a few of them, for a minute. (60 letters took 239 MiB for ever.)"""

    async def story(world: World) -> None:
        eve = Stranger(world)
        await eve.start()
        provider = world.computers["p00"].role
        await asyncio.sleep(1)
        first = encode(large_brief(eve, world.town.network, 99))
        references = sys.getrefcount(first)
        brief_of(first)
        for number in range(12):
            await eve.say("p00", large_brief(eve, world.town.network, number))
            await asyncio.sleep(0.2)
        assert BRIEF_BYTES_MAX // 2 < provider.briefs.size <= BRIEF_BYTES_MAX
        await serves(world)
        await asyncio.sleep(BRIEF_WAIT_MS / 1000 + 5)
        assert provider.briefs.size == 0
        left = sys.getrefcount(first)
        assert left == references, "the decoder does not keep them either"

    play(story, strangers=1)


class Usurper(Liar):
    """Assigns its job to everybody else in its own name, before the requester's node asks them."""

    def _check(self, key: bytes, turn: Turn) -> None:
        state = self.leases.live[key]
        for peer in sorted(self.node.peers()):
            turn.send(peer, state.context, after_save=False)
            turn.send(peer, msgspec.structs.replace(state.order, member=peer), after_save=False)
        super()._check(key, turn)


def test_a_false_assignment_does_not_shut_out_the_true_one(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise a member could keep all but its friends from re-executing its claim."""

    async def story(world: World) -> None:
        for _ in range(6):
            assert await world.result(await world.submit(world.draft(b"abc", "rerun 1 in 1"))) == b"cba"
        asked = {state.rounds[0].slots[0].member for state in world.jobs.states.values()}
        assert world.computers["p00"].node_id in asked

    monkeypatch.setitem(liars.KINDS, "usurper", Usurper)
    play(story, providers=2, members={"usurper": 1})


def stamps_by(eve: Stranger, computer: Computer) -> int:
    """How many stamps of hers a node has saved."""
    rows = computer.node.ports.store.scan("stamp")
    return sum(decode(row, Stamp).signer == eve.node_id for _, row in rows)


def test_receipts_for_invented_agreements_leave_no_stamps() -> None:
    """Each letter has a stamp of its own. (3,000 letters left 3,000 rows on the provider's disk for ever.)"""

    async def story(world: World) -> None:
        eve = Stranger(world)
        await eve.start()
        await asyncio.sleep(1)
        network = world.town.network
        for number in range(50):
            agreement = Digest(number.to_bytes(32, "big"))
            await eve.say("p00", DeliveryAck(network=network, agreement=agreement, round=1, result_digest=NOTHING))
        await asyncio.sleep(1)
        await serves(world)
        await asyncio.sleep(5)
        assert stamps_by(eve, world.computers["p00"]) == 0

    play(story, strangers=1, providers=3)


def test_a_stranger_s_word_on_a_live_job_leaves_no_stamps() -> None:
    """The agreement is one that the nodes work on, but the stranger has no part in it."""

    async def story(world: World) -> None:
        eve = Stranger(world)
        await eve.start()
        job = await world.submit(world.draft(b"long 3"))
        await asyncio.sleep(1)
        network, agreement = world.town.network, world.nodes[0].desk.state(JobId(bytes.fromhex(job))).agreement_id
        about: dict[str, Any] = {"network": network, "agreement": agreement, "round": 1, "assignment": NOTHING}
        for number in range(10):
            await eve.say("node0", Ack(**about, member=eve.node_id, refusal=str(number)))
            for name in world.town.providers:
                receipt = DeliveryAck(network=network, agreement=agreement, round=number, result_digest=NOTHING)
                await eve.say(name, receipt)
        await world.result(job)
        await asyncio.sleep(5)
        assert {stamps_by(eve, computer) for computer in world.computers.values()} == {0}

    play(story, strangers=1, providers=3)
