"""Ann's device is stolen. Two of three holders bring her identity to a new one."""

from __future__ import annotations

import asyncio
import os
from typing import Any
from unittest.mock import patch

import pytest
from msgspec.structs import replace
from tests.world.ledger.test_grants import refused
from tests.world.network.tenants import join, key_of, restart
from tests.world.products.recoveries import device, given, recovered, reopened, shared, steps
from tests.world.simulation.customers import InnerDoor
from tests.world.simulation.world import World, play

from quorate import errors
from quorate.api import endpoints
from quorate.api.endpoints import keys
from quorate.client.keys.keyring import Keyring
from quorate.client.recovery import secret_shares
from quorate.client.recovery.key_check import keys_at
from quorate.crypto.signing import Identity
from quorate.crypto.vault import Vault
from quorate.crypto.wrapping import SealKey
from quorate.messaging.signed_transactions import signed_order
from quorate.model.serialization.codec import decode, encode
from quorate.model.transaction import TransferCredits
from quorate.model.users.key_recovery import KeysReplaced
from quorate.receipt.verify import check
from quorate.texts import signed

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("validators", [0, 4])
def test_identity_money_and_vault_stay_and_receipts_prove_the_keys(validators: int) -> None:
    async def story(world: World) -> None:
        ann, network = await device(world, "ann"), world.town.network
        old = await ann.client.submit(world.draft(b"before", private=True))
        await ann.client.wait(old)
        holders = await shared(world, ann, 2 if validators else 3)
        money = (await ann.client.account()).balance_micro
        new = await recovered(world, "phone", ann, holders[-2:])
        await restart(world)
        assert (new.account, (await new.client.account()).balance_micro) == (ann.account, money)
        assert (await new.client.result(old)).decrypt() == b"erofeb"
        job = await new.client.submit(world.draft(b"after", private=True))
        await new.client.wait(job)
        assert (await new.client.result(job)).decrypt() == b"retfa"
        secrets = await new.door.ask(endpoints.job_secrets, endpoints.JobName(job))
        assert ann.client._submitter.keys._own(bytes.fromhex(job), secrets) is None, "the stolen vault"
        before, after = await new.client.receipt(old), await new.client.receipt(job)
        assert [check(one, network=network).outcome for one in (before, after)] == ["valid", "valid"]
        assert before.replaced is None
        moved = replace(decode(after.replaced.event, KeysReplaced), height=0)
        forged = [
            replace(after, replaced=None),
            replace(after, replaced=replace(after.replaced, event=encode(moved))),
        ]
        assert [check(one, network=network).step for one in forged] == [2, 7]

    play(story, providers=3, validators=validators)


def test_stolen_keys_end_at_the_door_at_every_node_and_at_the_ledger() -> None:
    async def story(world: World) -> None:
        ann, network, node = await device(world, "ann"), world.town.network, world.nodes[0]
        holders, thief = await shared(world, ann, 2), ann.client
        await thief.wait(job := await thief.submit(world.draft(b"secret", private=True)))
        await thief.grants.address()
        await thief.grants.add(job, await holders[0].client.grants.address())
        token = await thief.access.new_token("back-door", ["jobs:read"])
        invitation = (await thief.access.invite("research", "viewer")).invitation
        await thief.channels.open("p00", 1_000)
        assert await thief.channels.list()
        sessions = [InnerDoor(node, token=one, tcp=True) for one in (ann.door._authorization[7:], token.token)]
        new = await recovered(world, "phone", ann, holders)
        for _ in range(2):
            await refused(errors.NotSignedIn, *(door.ask(endpoints.network, None) for door in sessions))
            await refused(errors.WrongKey, thief.account())
            await refused(errors.InvitationRefused, join(world, key_of(world, "accomplice"), invitation))
            await refused(errors.UnknownAccess, holders[0].client.grants.key_of(ann.key.identity.node_id))
            assert await holders[0].client.grants.list() == ()
            await restart(world)
        assert not await new.client.channels.list(), "its payee has ended it"
        # The thief has a node of their own, which ignores the replacement.
        with patch.object(
            node.node.envelope_codec.directory, "_pinned", {**node.node.envelope_codec.directory._pinned}
        ):
            node.node.envelope_codec.directory.hold(ann.key.identity.node_id, ann.key.identity.bundle)
            move = TransferCredits(network, node.node_id, 1, node.clock.now_ms() + 60_000, bytes(32))
            order, money = signed_order(ann.key.identity, network, move, os.urandom), await thief.account()
            await refused(errors.NoNetwork, ann.door.ask(endpoints.move, order))
            with pytest.raises(errors.PolicyRefused, match=r"bad signature \(job"):
                await thief.run(world.draft(b"lost"))
            assert (await thief.account()).balance_micro >= money.balance_micro
        for computer in world.computers.values():
            with pytest.raises(errors.WrongKey):
                computer.node.envelope_codec.directory.account_of(ann.key.identity.bundle)
        await holders[0].client.grants.key_of(bytes.fromhex((await new.client.grants.address())[-64:]))
        await new.client.grants.add(job, holders[0].account)
        await new.client.send(5, holders[0].account)
        again = await world.customers[0].access.invite("research", "viewer")
        assert (await join(world, new.key, again.invitation)).role == "viewer"

    play(story, providers=3)


def test_wrong_foreign_and_too_few_shares_are_refused() -> None:
    async def story(world: World) -> None:
        ann, new, other = [await device(world, name) for name in ("ann", "phone", "stranger")]
        account = ann.key.identity.node_id
        await refused(errors.PolicyRefused, steps(new).request(account))
        await refused(errors.MissingKey, steps(ann).share([one.key.identity.node_id for one in (new, other)], 2))
        holders = await shared(world, ann)
        ids = [one.key.identity.node_id for one in holders]
        await refused(errors.InvalidField, steps(other).share(ids, 1), steps(other).share([*ids, ids[0]], 2))
        await refused(errors.NameTaken, steps(ann).share(ids, 3))
        request, _ = await steps(new).request(account)
        swapped, _ = await steps(other).request(account)
        await refused(errors.WrongKey, steps(holders[0]).give(swapped, secret_shares.code_of(request), account))
        await refused(errors.NotAllowed, steps(other).give(request, secret_shares.code_of(request), account))
        caller = other.key.identity.node_id  # she reads her true code, for a request that names Ann
        await refused(errors.NotAllowed, steps(holders[0]).give(swapped, secret_shares.code_of(swapped), caller))
        first, second = await given(new, ann, holders[:2])
        (elsewhere,) = await given(other, ann, holders[1:2])
        foreign, wrong = (secret_shares.given_for(request, who, bytes(66)) for who in (bytes(32), ids[1]))
        recover = steps(new).recover
        await refused(errors.TooFewSignatures, recover([first]), recover([first, first]))
        await refused(errors.NotAllowed, recover([first, foreign]))
        await refused(errors.WrongKey, recover([first, wrong]), recover([first, elsewhere]))
        await refused(errors.MissingKey, steps(holders[0]).recover([first, second]))
        assert (await ann.client.account()).account == ann.account, "her keys still hold"
        drawn, draw = [], new.client._draw
        with patch.object(new.client, "_draw", lambda size: drawn.append(draw(size)) or drawn[-1]):
            done = await steps(new).recover([first, second], ids[1:])
        (secret,) = [one for one in drawn if secret_shares._recovery_key(one).node_id == done.plan.key]
        folder = new.client._keyring.folder
        assert not [path for path in folder.rglob("*") if path.is_file() and secret in path.read_bytes()]
        assert Keyring(folder / "as" / done.aside).identity().node_id == new.key.identity.node_id
        with pytest.raises(errors.PolicyRefused):
            signed.sign("text", b"", new.client._keyring.identity())
        await refused(errors.NotAllowed, given(other, ann, holders[:1]))
        await refused(errors.WrongKey, steps(other).recover([elsewhere]))
        assert (await recovered(world, "tablet", ann, holders[1:])).account == ann.account

    play(story, providers=3)


def test_a_lying_node_gets_no_share_and_an_interrupted_recovery_goes_on() -> None:
    async def story(world: World) -> None:
        ann = await device(world, "ann")
        holders, ask = await shared(world, ann), ann.door.ask
        shares, puppet = await given(ann, ann, holders[:2]), key_of(world, "puppet").identity

        def other_seal_key(found: Any) -> Any:
            card = found.record.holding and replace(found.record.holding, seal_key=SealKey(bytes(32)).public)
            return replace(found, record=replace(found.record, holding=card))

        def other_holder(found: Any) -> Any:
            plan = found.record.plan
            plan = plan and replace(plan, shares=(*plan.shares[:2], replace(plan.shares[2], holder=puppet.node_id)))
            return replace(found, record=replace(found.record, plan=plan))

        def other_keys(found: Any) -> Any:
            return replace(found, bundle=Identity.for_account(puppet, bytes(32)).bundle)

        for lie in (other_seal_key, other_holder, other_keys):

            async def lying(verb: Any, question: Any, lie: Any = lie) -> Any:
                assert verb is keys.account_keys
                return lie(await ask(verb, question))

            with patch.object(ann.door, "ask", lying):
                await refused(errors.PeerError, steps(ann).recover(shares))
        with patch("quorate.client.recovery.steps.check_keys_of", side_effect=[None] * 3 + [errors.Interrupted("")]):
            await refused(errors.Interrupted, steps(ann).recover(shares))
        await asyncio.sleep(1)
        await refused(errors.WrongKey, ann.client.account())
        assert (await steps(ann).recover(shares)).aside == ""
        assert (await reopened(world, ann).client.account()).account == ann.account

    play(story, providers=3)


@pytest.mark.parametrize("is_new", [False, True])
def test_a_node_that_makes_up_a_whole_plan_gets_no_vault_that_seals_anything(is_new: bool) -> None:
    """Anybody can wrap shares for the true holders. The next plan then goes to the holders that the node has chosen."""

    async def story(world: World) -> None:
        ann = await device(world, "ann")
        holders, here = await shared(world, ann, 2), await device(world, "phone") if is_new else ann
        account, keyring = ann.key.identity.node_id, here.client._keyring
        keyring.rotate(os.urandom)
        had, true = {vault.to_bytes() for vault in keyring.vaults()}, await keys_at(ann.door, account)
        ids = [one.key.identity.node_id for one in holders]
        cards = {one: await steps(ann)._seal_key_of(one) for one in ids}
        forged = secret_shares.new_plan(
            steps(ann)._shared_account(account), cards, 2, [Vault.generate(os.urandom)], os.urandom
        )

        async def lying(door: InnerDoor, asked: Any) -> Any:
            return (
                replace(true, record=replace(true.record, plan=forged))
                if asked == account
                else await keys_at(door, asked)
            )

        def sent() -> set[bytes]:
            return {vault.to_bytes() for vault in plans.call_args.args[3]}

        with patch.object(secret_shares, "new_plan", wraps=secret_shares.new_plan) as plans:
            with patch("quorate.client.recovery.steps.keys_at", lying):
                await refused(errors.PolicyRefused, steps(here).recover(await given(here, ann, holders)))
            leaked = sent()
            done = await steps(here).recover(await given(here, ann, holders))
        assert not leaked & {vault.to_bytes() for vault in keyring.vaults()}
        assert next(keyring.vaults()).to_bytes() in sent() - had
        assert had & sent() == (set() if is_new else had), "the holders get nothing of another identity"
        if is_new:
            assert {vault.to_bytes() for vault in Keyring(keyring.folder / "as" / done.aside).vaults()} == had

    play(story, providers=1)


def test_keys_that_the_ledger_never_took_do_not_stop_an_interrupted_recovery() -> None:
    """A plan that a node has made up leaves such keys. The API refuses them in other words than ended ones."""

    async def story(world: World) -> None:
        ann = await device(world, "ann")
        shares, account = await given(ann, ann, await shared(world, ann, 2)), ann.key.identity.node_id
        in_vain = Keyring(steps(ann)._folder(account) / bytes(32).hex())
        in_vain.begin(key_of(world, "in vain").identity.for_account(account), Vault.generate(os.urandom))
        with patch.object(type(steps(ann)), "_install", side_effect=errors.Interrupted("")):
            await refused(errors.Interrupted, steps(ann).recover(shares))
        await asyncio.sleep(1)
        await steps(reopened(world, ann)).recover(shares)
        assert (await reopened(world, ann).client.account()).account == ann.account

    play(story, providers=1)


def test_an_identity_that_steps_aside_twice_keeps_its_present_keys() -> None:
    async def story(world: World) -> None:
        ann, ben = await device(world, "ann"), await device(world, "ben")
        holders, keyring = await shared(world, ann, 2), ann.client._keyring
        await steps(ben).share([one.key.identity.node_id for one in holders], 2)
        for wanted in (ben, ann, ben):
            here = reopened(world, ann)
            done = await steps(here).recover(await given(here, wanted, holders))
            assert Keyring(keyring.folder / "as" / done.aside).identity().bundle == here.key.identity.bundle

    play(story, providers=1)


def held_by(keyring: Keyring) -> list[bytes]:
    return [vault.to_bytes() for vault in keyring.vaults()]


def test_an_interrupted_recovery_leaves_its_vaults_out_of_the_identity_that_steps_aside() -> None:
    async def story(world: World) -> None:
        ann, new = await device(world, "ann"), await device(world, "phone")
        shares, keyring = await given(new, ann, await shared(world, ann, 2)), new.client._keyring
        had = held_by(keyring)

        def add_and_stop(vaults: Any) -> None:
            Keyring(keyring.folder).add_vaults(vaults)
            raise errors.Interrupted("")

        with patch.object(keyring, "add_vaults", add_and_stop):
            await refused(errors.Interrupted, steps(new).recover(shares))
        assert held_by(keyring) != had
        done = await steps(new).recover(shares)
        assert held_by(Keyring(keyring.folder / "as" / done.aside)) == had

    play(story, providers=1)


def test_a_node_with_a_stolen_vault_gets_no_later_one() -> None:
    async def story(world: World) -> None:
        ann = await device(world, "ann")
        holders, account, keyring = await shared(world, ann, 2), ann.key.identity.node_id, ann.client._keyring
        cards = {one.key.identity.node_id: await steps(ann)._seal_key_of(one.key.identity.node_id) for one in holders}
        forged = secret_shares.new_plan(
            steps(ann)._shared_account(account), cards, 2, list(keyring.vaults()), os.urandom
        )

        async def lying(door: InnerDoor, asked: Any) -> Any:
            found = await keys_at(door, asked)
            return replace(found, record=replace(found.record, plan=forged)) if asked == account else found

        def is_sent(vault: bytes) -> bool:
            return vault in [one.to_bytes() for one in plans.call_args.args[3]]

        with patch.object(secret_shares, "new_plan", wraps=secret_shares.new_plan) as plans:
            for _ in range(2):  # with the plan of `share`, and with that of a recovery
                here, later = reopened(world, ann), keyring.rotate(os.urandom).read_bytes()
                with patch("quorate.client.recovery.steps.keys_at", lying):
                    await refused(errors.PolicyRefused, steps(here).recover(await given(here, ann, holders)))
                assert not is_sent(later)
                await steps(here).recover(await given(here, ann, holders))
                assert is_sent(later)

    play(story, providers=1)


def test_the_largest_plan_can_be_recovered_and_a_larger_one_is_refused() -> None:
    async def story(world: World) -> None:
        ann = await device(world, "ann")
        keyring = ann.client._keyring
        files = [keyring.rotate(os.urandom) for _ in range(secret_shares.VAULTS_MAX)]
        await refused(errors.AboveCap, steps(ann).share([bytes(32), bytes([1]) * 32], 2))
        files[0].unlink()
        holders = await shared(world, ann, 2)
        phone = await recovered(world, "phone", ann, holders)
        assert set(held_by(keyring)) < set(held_by(phone.client._keyring))
        newest = [phone.client._keyring.rotate(os.urandom).read_bytes() for _ in range(30)]
        await (full := steps(phone)).recover(await given(phone, ann, holders))
        assert "newest 127 of 133" in full.warnings[0]
        with patch("quorate.client.recovery.steps.REPLACEMENTS_MAX", 3):
            tablet = await device(world, "tablet")
            await (last := steps(tablet)).recover(await given(tablet, ann, holders))
            assert "no further recovery" in last.warnings[-1]
            await refused(errors.AboveCap, given(holders[0], ann, holders))
        assert set(newest) < set(held_by(tablet.client._keyring))

    play(story, providers=0)


def test_a_recovery_that_crashed_in_its_last_step_ends_well_when_repeated() -> None:
    async def story(world: World) -> None:
        ann, new = await device(world, "ann"), await device(world, "phone")
        shares, folder = await given(new, ann, await shared(world, ann, 2)), new.client._keyring.folder
        with patch("quorate.client.recovery.steps.sync_folder", side_effect=errors.Interrupted("")):
            await refused(errors.Interrupted, steps(new).recover(shares))
        here = reopened(world, new)
        for _ in range(2):  # with the folder of the recovery, and without
            done = await steps(here).recover(shares[::-1])
            assert Keyring(folder / "as" / done.aside).identity().bundle == new.key.identity.bundle
            assert (done.account.hex(), list(folder.glob("recovery/*"))) == (ann.account, [])
        assert (await keys_at(here.door, done.account)).record.replaced == 1
        later = replace(await keys_at(here.door, done.account), bundle=new.key.identity.bundle)
        with patch("quorate.client.recovery.steps.keys_at", return_value=later):  # the keys were replaced again
            await refused(errors.UserError, steps(here).recover(shares))
        await steps(here).request(done.account)
        await refused(errors.WrongKey, steps(here).recover(shares))

    play(story, providers=0)
