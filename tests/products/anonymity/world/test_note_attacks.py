"""Strangers, holders and lying nodes attack notes."""

from __future__ import annotations

import asyncio
import shutil
from typing import Any
from unittest.mock import patch

import pytest
from msgspec.structs import replace
from tests.products.anonymity.world.test_notes import AMOUNT, ONLY_NOTES, ann_with, states
from tests.support.ledger.ledger_world import seeded
from tests.unit.ledger.test_keys import plan
from tests.world.network.anonymous import fresh
from tests.world.simulation.customers import InnerDoor
from tests.world.simulation.world import World, play

from quorate import errors
from quorate.api.endpoints.keys import post_keys
from quorate.api.endpoints.money import open_account
from quorate.crypto.digests import value_digest
from quorate.crypto.proof_of_work import search, ticket_puzzle
from quorate.crypto.signing import Identity
from quorate.messaging.signed_transactions import own_registration, signed_order
from quorate.model.payments.note import AddNote, NotePage, NoteSpending, SpendNote
from quorate.model.payments.ticket import TicketTerms
from quorate.model.units import HOUR_MS, KIB
from quorate.model.users.key_recovery import NameRecovery
from quorate.products.anonymity.api import notes as verbs
from quorate.products.anonymity.client.notes import trees
from quorate.products.anonymity.client.notes.client import Notes, spend_of
from quorate.products.anonymity.client.notes.files import note_folders
from quorate.products.anonymity.node import holder_access
from quorate.verify.stark import notes

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _small_crowd(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(trees, "CROWD_NOTES_MIN", 1)
    monkeypatch.setattr(trees, "CROWD_ACCOUNTS_MIN", 1)


async def spends_of_one_note(world: World, count: int) -> list[NoteSpending]:
    """Each is true, and has its own receiver."""
    owner, genesis, draw = world.customers[0], world.town.genesis, world.nodes[0].entropy.draw
    await owner.tickets.terms(ONLY_NOTES)
    await owner.notes.add()
    note = note_folders(owner.notes._keyring)[0].note
    tree = await trees.loaded_tree(InnerDoor(world.nodes[0]), genesis, note.kind)
    place, network = notes.NotePlace(note.secret, 0, tree.leaves), world.town.network
    return [
        NoteSpending(spend_of(genesis, tree, place, one.node_id, draw(32)), own_registration(one, network, draw), 0)
        for one in (Identity.generate(note.suite, draw) for _ in range(count))
    ]


def test_one_note_takes_one_place_of_a_holder(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(holder_access, "HOLDERS_AN_HOUR", 1)

    async def story(world: World) -> None:
        door, (unsigned, *both) = InnerDoor(world.nodes[0], tcp=True), await spends_of_one_note(world, 3)
        other = both[0].registration
        assert other
        forged = replace(other, transaction=replace(other.transaction, signer=unsigned.spend.receiver))
        with pytest.raises(errors.InvalidField, match="register"):
            await door.ask(verbs.spend_note, replace(unsigned, registration=forged))
        first, second = await asyncio.gather(*(door.apart().ask(verbs.spend_note, one) for one in both))
        assert first.proven.event == second.proven.event

    play(story, providers=1, proofs=True)


def test_a_stranger_pays_for_each_check_and_has_little_room(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        node, owner, (true,) = world.nodes[0], world.customers[0], await spends_of_one_note(world, 1)
        door, puzzle = InnerDoor(node, tcp=True), ticket_puzzle(world.town.network, node.node_id)
        await owner.tickets.terms(TicketTerms(puzzle_bits=12, takes_notes=True))

        def solved(spend: SpendNote) -> NoteSpending:
            return replace(true, spend=spend, solution=search(puzzle, value_digest(spend), range(1 << 20), 12))

        false, before = solved(replace(true.spend, proof=b"1")), notes.is_valid_spend.cache_info()
        for _ in range(2):
            with pytest.raises(errors.BadProof):
                await door.ask(verbs.spend_note, false)
            with pytest.raises(errors.UnknownAccount):  # it is true, and spends nothing
                await door.ask(verbs.spend_note, replace(solved(true.spend), registration=None))
        assert sum(notes.is_valid_spend.cache_info()[:2]) == sum(before[:2]) + 2
        with pytest.raises(errors.InvalidField, match="puzzle"):
            await door.ask(verbs.spend_note, replace(false, spend=replace(true.spend, proof=b"2")))
        order = AddNote(world.town.network, true.spend.kind, bytes(32), bytes(500 * KIB), HOUR_MS)
        signed = signed_order(owner.notes._draw_verifier.identity, order.network, order, node.entropy.draw)
        with pytest.raises(errors.UnknownJob):
            await InnerDoor(node).ask(verbs.add_note, signed)
        assert true.registration
        await InnerDoor(node).ask(open_account, true.registration)
        world.computers["sequencer"].role.node.disk._lacking = lambda: "12 MiB left"
        await asyncio.sleep(30)
        with pytest.raises(errors.DiskFull):
            await door.ask(verbs.spend_note, replace(solved(true.spend), registration=None))
        monkeypatch.setattr(verbs.spend_note, "pool", verbs.spend_note.pool._replace(bytes_max=64 * KIB))
        with pytest.raises(errors.TooFast, match="spends"):
            await door.apart().ask(verbs.spend_note, solved(true.spend))

    play(story, providers=1, proofs=True)


class LyingDoor(InnerDoor):
    """Shows these leaves in place of the true ones."""

    leaves = b""

    async def ask(self, verb: Any, question: Any, *more: Any, **named: Any) -> Any:
        answer = await super().ask(verb, question, *more, **named)
        return replace(answer, leaves=self.leaves) if isinstance(answer, NotePage) else answer


def test_a_node_cannot_hide_a_note_that_its_owner_has_seen(monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(world: World) -> None:
        owner = world.customers[0]
        await owner.notes.add(2)
        folders = note_folders(owner.notes._keyring)
        monkeypatch.setattr(owner.notes, "_api", LyingDoor(world.nodes[0]))
        monkeypatch.setattr(LyingDoor, "leaves", bytes(64))
        for asked in (fresh(owner, buy=True), owner.notes.refund()):
            with pytest.raises(errors.BadCommitment):
                await asked
        for folder in folders:
            (folder.keyring.folder / "seen").unlink()
        monkeypatch.setattr(LyingDoor, "leaves", folders[0].note.leaf + bytes(32))
        with pytest.raises(errors.BadCommitment):
            await owner.notes.list()
        assert not any(folder.has("seen") for folder in folders)

    play(story, providers=1, proofs=True)


def test_neither_a_backup_nor_a_payment_names_the_owner_of_a_note() -> None:
    async def story(world: World) -> None:
        ann, owner = await ann_with(world, 1, 0), world.customers[0]
        folder, backup = world._folder / "ann" / "notes", world._folder / "backup"
        await owner.tickets.terms(ONLY_NOTES)
        shutil.copytree(folder, backup)
        (own,) = note_folders(ann.client.notes._keyring)
        answering = InnerDoor(world.nodes[0], ann.key)  # a node at a TCP door can answer strangers just as well
        for door in (ann.door, answering):
            with patch.object(ann.client.notes, "_api", door), pytest.raises(errors.InvalidField, match="full id"):
                await ann.client.notes.spend(own.name, "p00")
        release = own.locked()
        assert release
        with pytest.raises(errors.TicketSpent):
            await ann.client.notes.spend(own.name, ann.account)
        release()
        async with await fresh(ann.client) as nobody:
            await nobody.wait(await nobody.submit(world.draft(b"secret", private=True)))
        shutil.rmtree(folder)
        shutil.copytree(backup, folder)
        assert (await ann.client.notes.refund(), await states(ann)) == (0, ["used"])
        assert (await ann.client.notes._holding.gathered([own]))[1] > AMOUNT // 2

    play(story, providers=3, proofs=True)


def test_a_note_comes_back_from_an_identity_that_no_node_lets_in() -> None:
    async def story(world: World) -> None:
        owner, door, draw = world.customers[0], InnerDoor(world.nodes[0]), world.nodes[0].entropy.draw
        await owner.notes.add()
        note = note_folders(owner.notes._keyring)[0].note
        tree = await trees.loaded_tree(door, world.town.genesis, note.kind)
        await door.ask(open_account, own_registration(note.identity, world.town.network, draw))
        await door.ask(verbs.spend_note, await owner.notes._spending(note, tree, note.identity.node_id, None))
        had = (await owner.account()).balance_micro
        assert await owner.notes.refund() == (await owner.account()).balance_micro - had == AMOUNT

    play(story, providers=1, proofs=True)


def test_an_identity_of_a_former_node_blocks_nothing_and_its_money_comes_back() -> None:
    async def story(world: World) -> None:
        owner = world.customers[0]
        await owner.notes.add(2)
        async with await fresh(owner) as one, await fresh(owner):
            one._keyring.save_names({bytes(32): "a job"})
        moved = Notes(owner.notes._draw_verifier, owner.notes._keyring, InnerDoor(world.nodes[1]), owner.notes._draw)
        had = (await owner.account()).balance_micro
        assert (await moved.renew(), await moved.take()) == ((), None)
        assert await moved.refund() == (await owner.account()).balance_micro - had == AMOUNT

    play(story, providers=1, nodes=2, proofs=True)


def test_a_fresh_identity_gets_no_recovery_key() -> None:
    """It costs next to nothing, and every node would keep each of its 32 replacements for ever."""

    async def story(world: World) -> None:
        owner = world.customers[0]
        await owner.notes.add()
        async with await fresh(owner) as nobody:
            order = NameRecovery(world.town.network, plan(seeded("recovery")))
            signed = signed_order(
                nobody.notes._draw_verifier.identity, order.network, order, world.nodes[0].entropy.draw
            )
            with pytest.raises(errors.NotAllowed, match="ticket or a note"):
                await nobody.api.ask(post_keys, signed)

    play(story, providers=1, proofs=True)


def test_change_that_a_validator_does_not_show_yet_is_gathered_the_next_time() -> None:
    async def story(world: World) -> None:
        owner, account = world.customers[0], world.customers[0].parties.requester
        await owner.notes.add()
        await (await fresh(owner)).close()
        (folder,) = note_folders(owner.notes._keyring)
        with patch(
            "quorate.products.anonymity.client.one_time_identities._balance_micro", return_value=1_000
        ):  # as before the job was settled
            assert await owner.notes._holding.emptied(folder, account) == 1_000
        assert not folder.has("closed")
        assert (await owner.notes._holding.emptied(folder, account), folder.has("closed")) == (AMOUNT - 1_000, True)

    play(story, providers=1, proofs=True)
