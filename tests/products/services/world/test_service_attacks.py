"""One liar, or a hostile owner, against a service and its members."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest
from msgspec.structs import replace
from tests.products.services.world.test_service_money import change
from tests.products.services.world.test_services import hosted
from tests.support.values import made
from tests.world.products.hosts import WorldService, opened
from tests.world.simulation.world import World

from quorate.crypto.digests import blob_digest, value_digest
from quorate.errors import MalformedBytes, NotServing
from quorate.hosting.merkle_dag import DATA, DATA_BYTES, LIST, LIST_PIECES, HeldPieces, put_listing, put_release
from quorate.model.services.service_admin_calls import AskOrdered, AskPrepared, MessageDone, PiecesGiven, PiecesLacking
from quorate.model.services.service_release import FolderItem, Release
from quorate.model.services.service_replication import MessageSent, SlotOpened
from quorate.model.services.service_slot import (
    MessageSlot,
    SeatSignature,
    ServiceLetter,
    ServiceMessage,
    SignedLead,
    SlotLead,
)
from quorate.model.services.web import WebHeader, WebRequest
from quorate.products.services.node.host import uploads
from quorate.products.services.node.host.service_host import ServiceHost
from quorate.products.services.node.record_cache import ServiceRecords
from quorate.products.services.rules.inter_service_messages import letter_message, named_letter

pytestmark = pytest.mark.slow


def lead_by_hand(service: WorldService, *messages: ServiceMessage) -> None:
    """The leader tells the others this slot, and does not check it."""
    leader = service.leader
    kept = service.kept(leader)
    state = kept.order.state
    slot = MessageSlot(service.service, state.base.count, state.base.head, leader.clock.now_ms(), messages)
    lead = SlotLead(service.service, state.term, state.base, value_digest(slot))
    said = SlotOpened(SignedLead(lead, kept.place.key.sign(lead)), slot, state.agreed)
    leader.node.put(lambda turn: kept.place.send(kept.place.other_seats, said, turn))


def test_a_slot_that_cannot_be_checked_does_not_keep_its_leader_in_place() -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        await service.settled()
        request = WebRequest("PUT", "/", (WebHeader("a", "x" * 8_000),) * 20, bytes(2**20))
        lead_by_hand(service, ServiceMessage(bytes(32), "owner", request, b""))
        await asyncio.sleep(0.5)
        await service.leader.kill()
        async with asyncio.timeout(10):
            assert (await service.send(b"after"))[1].body == b"1 after"

    hosted(story)


def test_a_member_saves_the_next_term_also_if_its_slots_fail() -> None:
    """Otherwise it forgets at a restart what it has signed, and a leader would lose its bond."""

    def fails(turn: Any) -> bool:
        raise MalformedBytes("a fault", field="slot")

    async def story(world: World) -> None:
        service = await opened(world)
        member = service.followers[0]
        service.kept(member).order.make_progress = fails  # type: ignore[method-assign]
        service.leader.node.put(service.kept(service.leader).order.vow)
        await asyncio.sleep(1)
        await world.computers["sequencer"].kill()
        await member.kill()
        await member.start()
        await asyncio.sleep(0.2)
        assert service.kept(member).record.term == service.record.term == 2

    hosted(story)


def test_a_leader_cannot_make_the_others_work_for_a_halted_service() -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        await change(service, status="stopped")
        await asyncio.sleep(1)
        lead_by_hand(service, service.visit(b"on credit", b"name"))
        await asyncio.sleep(1)
        assert [service.kept(one).head.count for one in service.followers] == [1] * 3

    hosted(story)


def test_a_leader_cannot_leave_out_a_tick_that_is_due() -> None:
    async def story(world: World) -> None:
        service = await opened(world, every_ms=1_000)
        await service.settled()
        service.kept(service.leader).order._lead = lambda turn: None  # type: ignore[method-assign]
        await asyncio.sleep(1.2)
        lead_by_hand(service, service.visit(b"no tick", b"name"))
        await asyncio.sleep(0.5)
        assert [service.kept(one).head.count for one in service.followers] == [1] * 3

    hosted(story)


def test_a_proof_that_comes_before_its_term_still_moves_the_member_on() -> None:
    async def story(world: World) -> None:
        service = await opened(world)
        late = service.kept(service.followers[-1])
        late.changed = lambda record, turn: None  # type: ignore[method-assign]
        service.leader.node.put(service.kept(service.leader).order.vow)
        await asyncio.sleep(1)
        await service.send(b"hello")
        await asyncio.sleep(1)
        del late.changed
        late.place.node.put(lambda turn: late.changed(service.record, turn))
        await service.followers[0].kill()
        await service.send(b"next")
        assert service.record.term == 2

    hosted(story)


def test_the_members_of_an_ended_service_write_no_more_letters_under_its_name() -> None:
    async def story(world: World) -> None:
        shop, book = await opened(world, "shop", members=1), await opened(world, "book", members=1)
        await shop.send(b"send:book")
        await asyncio.sleep(1)
        await change(shop, status="ended")
        for number in (7, 8):  # after the first at the latest, the receiver has asked the ledger
            before = await book.check()
            named = named_letter(shop.key, ServiceLetter(shop.service, number, "book", b"forged"))
            signature = SeatSignature(shop.record.leader, shop.leader.role.plugin(ServiceHost).slot_key.sign(named))
            book.tell(book.record.leader, MessageSent(book.service, letter_message(shop.record, named, [signature])))
            await asyncio.sleep(1)
        assert await book.check() == before

    hosted(story, providers=1)


async def ended_and_forgotten(service: WorldService) -> None:
    """The ledger forgets a service a day after its end. Here it does at once."""
    await change(service, status="ended")
    await asyncio.sleep(1)
    herald = service.world.computers["sequencer"].role._queries
    state = herald._state
    herald._state = lambda: replace(state(), services=state().services.without(service.service))


@pytest.mark.parametrize("busy", [False, True], ids=["forgotten", "question withheld"])
def test_the_old_member_of_an_ended_service_cannot_keep_its_name_for_letters(busy: bool) -> None:
    async def story(world: World) -> None:
        shop, book = await opened(world, "shop", members=1), await opened(world, "book", members=1)
        old, records = shop.record, book.leader.node.part(ServiceRecords)
        await (change(shop, status="ended") if busy else ended_and_forgotten(shop))
        await asyncio.sleep(1)
        records._known[shop.service] = old  # as at a receiver that was no member of it, and so was not told
        for number in (7, 8):
            before = await book.check()
            named = named_letter(shop.key, ServiceLetter(shop.service, number, "book", b"forged"))
            signature = SeatSignature(old.leader, shop.leader.role.plugin(ServiceHost).slot_key.sign(named))
            for sender in (replace(old, service=blob_digest(b"none")), old)[not busy :]:
                book.tell(book.record.leader, MessageSent(book.service, letter_message(sender, named, [signature])))
                await asyncio.sleep(0.1)
            await asyncio.sleep(1)
        assert await book.check() == before

    hosted(story, providers=1)


def test_an_old_record_does_not_make_former_members_begin_a_second_history() -> None:
    """They would work for nothing, and sign receipts with the numbers of the first history."""

    async def story(world: World) -> None:
        service = await opened(world, members=1)
        member, old = service.leader, service.record
        proof = member.node.part(ServiceRecords).proof_of(old)
        assert proof is not None
        await ended_and_forgotten(service)
        await member.kill()
        await member.start()
        await asyncio.sleep(1)
        for value in (proof.proven, *[service.key.wrap_for_member(service.service, old.seats[0])] * 2):
            service.tell(member.node_id, value)
            await asyncio.sleep(0.5)
        assert member.node.part(ServiceRecords).proof_of(old) is not None
        assert not member.role.plugin(ServiceHost).services

    hosted(story, providers=1)


def test_an_owner_pays_for_all_that_members_keep_and_its_other_uploads_go(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(uploads, "HOUR_MS", 6_000)

    async def story(world: World) -> None:
        service, pieces = await opened(world, members=1), HeldPieces()
        member, kept = service.record.leader, service.kept(service.leader)
        folder, _ = put_listing(pieces, [FolderItem("empty", False, 0, pieces.put(DATA + bytes(100_000)))])
        release = put_release(pieces, made(Release, kind="site", files=folder))
        await service.ask(member, PiecesGiven(tuple(pieces.values())), PiecesLacking)
        assert (await service.ask(member, AskOrdered(service.order(release, 9)), MessageDone)).reply.status == 409
        assert kept.head.history_bytes > 100_000
        await service.ask(member, PiecesGiven((b"junk",)), PiecesLacking)
        await asyncio.sleep(5.5)
        assert kept.replica.chunks.has(blob_digest(b"junk"))
        await asyncio.sleep(25)
        assert not kept.replica.chunks.has(blob_digest(b"junk"))
        assert all(map(kept.replica.chunks.has, pieces))

    hosted(story, providers=1)


def test_what_an_owners_own_member_hands_to_the_others_counts_as_uploads(monkeypatch: pytest.MonkeyPatch) -> None:
    """The last piece never comes, so the order gets no number, and nobody pays."""
    monkeypatch.setattr(uploads, "UPLOAD_BYTES_MAX", 50_000)

    async def story(world: World) -> None:
        service, pieces = await opened(world), HeldPieces()
        victim, own = service.kept(service.leader).replica.chunks, service.kept(service.followers[0]).replica.chunks
        junk = [pieces.put(DATA + bytes([number]) * 10_000) for number in range(10)]
        items = [FolderItem(one.hex(), False, 1, one) for one in (*junk, blob_digest(b"never"))]
        release = put_release(pieces, made(Release, kind="site", files=put_listing(pieces, items)[0]))
        for piece in pieces.values():
            own.store(piece)
        service.tell(service.record.leader, MessageSent(service.service, service.order(release, 2)))
        await asyncio.sleep(1)
        assert victim.has(release)
        assert sum(map(victim.has, junk)) < 5

    hosted(story)


def test_a_release_of_small_pieces_with_endless_branches_is_refused_and_messages_go_on() -> None:
    async def story(world: World) -> None:
        service, pieces = await opened(world, members=1), HeldPieces()
        member, listed = service.record.leader, pieces.put(LIST + pieces.put(DATA) * LIST_PIECES)
        items = [FolderItem(str(less), False, LIST_PIECES * DATA_BYTES - less, listed) for less in range(800)]
        release = put_release(pieces, made(Release, kind="site", files=put_listing(pieces, items)[0]))
        await service.ask(member, PiecesGiven(tuple(pieces.values())), PiecesLacking)
        with pytest.raises(NotServing, match="too many files"):
            await service.ask(member, AskPrepared(release), PiecesLacking)
        service.tell(member, MessageSent(service.service, service.order(release, 2)))
        await asyncio.sleep(0.1)
        async with asyncio.timeout(2):
            assert (await service.send(b"hello"))[0].number == 1

    hosted(story, providers=1)
