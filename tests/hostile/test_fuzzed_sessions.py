"""One member of a session mutates its frames, greetings, record and claim. It has its own keys, so most of what it says
passes the seals. QUORATE_LONG makes it longer."""

from __future__ import annotations

from collections import Counter
from random import Random
from typing import Any

import pytest

from quorate.products.shares.node.engine import PartyHost

pytest.importorskip("numpy", reason="shares need the extra [shares]")

from msgspec.structs import replace
from tests.hostile.mutants import unforeseen
from tests.hostile.mutations import INTEGERS, Mutator
from tests.products.shares.world.test_sessions import ROGUE, failed, honest_faults, meddle, paid_for, played
from tests.products.shares.world.test_share_terms import gives_wrong_shares
from tests.support.long_mode import seeds
from tests.support.shares.sessions import ATTEMPTS
from tests.world.network.test_admission import mutated
from tests.world.products.share_jobs import ANSWER, THREE, product
from tests.world.simulation.world import World

from quorate.errors import SessionFailed
from quorate.execute.parties.process import attempt
from quorate.execute.parties.task import PartyRound
from quorate.model.serialization.codec import decode, encode
from quorate.model.shares.mpc_session import FAULTS, Greeting
from quorate.mpc.blame import account, blame, records_of
from quorate.mpc.frames import GREETING, HEAD, TAG_BYTES, Trio, head_of
from quorate.privacy.tiers.shares.tier import SharesMember
from quorate.products.shares.client.sessions.replay import replayed
from quorate.products.shares.node.session import WAITING_MAX, PartySession

pytestmark = pytest.mark.slow


def false_greeting(trio: Trio, peer: int, frame: bytes, dice: Random) -> bytes:
    body, mutator = frame[HEAD.size : -TAG_BYTES], Mutator(dice)
    mutator.see(("queued", "ready", "done", "failed"))
    body = mutated(body, dice) if dice.random() < 0.2 else encode(mutator.mutated(decode(body, Greeting)))
    said = frame[: HEAD.size] + body
    return said + trio._tag(peer, trio.place, said)


def false_frames(frame: bytes, earlier: list[bytes], dice: Random) -> list[bytes]:
    name, among = dice.choice((("kind", range(4)), ("attempt", range(4)), ("number", INTEGERS)))
    renamed = HEAD.pack(*head_of(frame)._replace(**{name: dice.choice(among)})) + frame[HEAD.size :]
    false = dice.choice((renamed, mutated(frame, dice), dice.choice(earlier)))
    return dice.choice(([], [false], [false, frame], [frame, false]))


@pytest.mark.parametrize("seed", seeds(2))
@pytest.mark.parametrize("layer", ["frames", "greetings", "messages"])
def test_the_owner_gets_the_answer_or_pays_no_price(layer: str, seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    dice, earlier, real = Random(seed), list[bytes](), PartySession._send
    until_lie = 0

    def lies(at: str, gap_max: int) -> bool:
        nonlocal until_lie
        if at == layer:
            until_lie = until_lie - 1 if until_lie else dice.randrange(gap_max)
        return at == layer and not until_lie

    def party(order: Any, talk: Any) -> Any:
        def changed(message: bytes) -> bytes:
            return mutated(message or b"0", dice) if lies("messages", 40) else message

        return attempt(order, lambda said: talk(PartyRound({at: changed(one) for at, one in said.messages.items()})))

    async def story(world: World) -> None:
        client, rogue = world.customers[0], world.computers["p00"]

        def send(talk: PartySession, peer: int, frame: bytes) -> None:
            frames = [frame]
            earlier.append(frame)
            if talk._transport is rogue.node.ports.transport:
                if lies("frames", 50):
                    frames = false_frames(frame, earlier, dice)
                elif head_of(frame).kind == GREETING and lies("greetings", 8):
                    frames = [false_greeting(talk.trio, peer, frame, dice)]
            for one in frames:
                real(talk, peer, one)

        monkeypatch.setattr(PartySession, "_send", send)
        rogue.role.plugin(PartyHost).workers.attempt = party
        for _ in range(5):
            job = await client.submit(product())
            try:
                assert (await client.wait(job)).decrypt() == ANSWER
            except SessionFailed:
                assert not await paid_for(world, job, "price")
            found = await client.blame(job)
            assert found.finding != "several"
            assert found.finding not in ("liar", "pair") or ROGUE in found.operators

    assert unforeseen(played(story, seed=seed)) == []


@pytest.mark.parametrize("seed", seeds(2))
def test_no_mutated_record_clears_the_liar(seed: int) -> None:
    dice, findings, runs = Random(seed), Counter[str](), {}

    async def story(world: World) -> None:
        world.computers["p00"].role.plugin(PartyHost).workers.attempt = ATTEMPTS["different_shares"]
        evidence = await world.customers[0].shares.evidence(await failed(world, 5, product()))
        place, records, mutator = evidence.operators.index(ROGUE) + 1, records_of(evidence.logs), Mutator(dice)
        mutator.see((*records.values(), *FAULTS))

        def replay(nonces: tuple[bytes, ...]) -> Any:
            return runs.get(nonces) or runs.setdefault(nonces, replayed(evidence, nonces))

        for _ in range(300):
            log = encode(mutator.mutated(records[place]))
            logs = {**evidence.logs, place: mutated(log, dice) if dice.random() < 0.2 else log}
            found = blame(logs, {}, evidence.operators, replay)
            assert ROGUE in found.operators
            assert account(logs, evidence.operators)
            findings[found.finding] += 1

    played(story, seed=seed)
    assert {"liar", "accused"} <= set(findings) <= {"liar", "pair", "accused"}


@pytest.mark.parametrize("seed", seeds(2))
def test_no_mutated_claim_keeps_the_answer_from_the_owner(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """A wrong share makes the client read the receipt, which has the liar's claim in it."""
    dice, real = Random(seed), SharesMember.seal

    async def story(world: World) -> None:
        def seal(side: SharesMember, job: Any, place: Any, *given: Any) -> Any:
            sealed = real(side, job, place, *given)
            if place.member != world.computers["p00"].node_id:
                return sealed
            numbers = [name for name in sealed.body.__struct_fields__ if type(getattr(sealed.body, name)) is int]
            body = replace(sealed.body, **{dice.choice(numbers): dice.choice(INTEGERS[:-1])})
            return sealed._replace(body=body)

        monkeypatch.setattr(SharesMember, "seal", seal)
        gives_wrong_shares(world, "p00")
        for _ in range(4):
            result = await world.customers[0].run(product(operators=THREE), attempts=1)
            assert (result.decrypt(), result.wrong) == (ANSWER, (ROGUE,))

    played(story, seed=seed)


def test_a_peer_cannot_pile_up_frames() -> None:
    async def story(world: World) -> None:
        piled = []

        def flood(frame: bytes) -> list[bytes]:
            if head_of(frame).kind != GREETING and not piled:
                (talk,) = world.computers["p01"].role.engine._sessions.values()
                for number in range(20):
                    head = HEAD.pack(*head_of(frame)._replace(number=number))
                    talk.arrived(world.computers["p00"].node_id, head + frame[HEAD.size :])
                    piled.extend(len(inbox.waiting) for inbox in talk._inboxes.values())
            return [frame]

        meddle(world, flood, "p01")
        await failed(world, 5, product())
        assert max(piled) == WAITING_MAX

    played(story)


@pytest.mark.parametrize(("size", "fault"), [(1, "check"), (10**5, "garbled")])
def test_a_message_of_another_size(size: int, fault: str, caplog: pytest.LogCaptureFixture) -> None:
    """The party refuses it, and the provider's log says why. More than the whole plan sends never reaches a party."""

    def party(order: Any, talk: Any) -> Any:
        return attempt(order, lambda said: talk(PartyRound(dict.fromkeys(said.messages, bytes(size)))))

    async def story(world: World) -> None:
        world.computers["p00"].role.plugin(PartyHost).workers.attempt = party
        with caplog.at_level("INFO", "quorate.node"):
            assert await honest_faults(world, await failed(world, 5, product())) == [fault] * 2

    played(story)
    assert caplog.text.count("a message of the wrong size") == (2 if fault == "check" else 0)
