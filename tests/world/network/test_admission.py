"""Invitations admit whom they should and nobody else, also under races and power cuts."""

from __future__ import annotations

import asyncio
from collections import Counter
from random import Random
from typing import Any

import cbor2
import pytest
from msgspec.structs import replace
from tests.support.long_mode import seeds
from tests.world.network.authority import CERTIFIER, OFFICE, WITH_AUTHORITY, ask_desk, join, newcomer
from tests.world.simulation.clock import VirtualClock
from tests.world.simulation.genesis import FOUNDER, TREASURY_MICRO, genesis_of
from tests.world.simulation.weather import Weather
from tests.world.simulation.world import Story, World, play

from quorate import errors
from quorate.adapters.transport.limits import check_room
from quorate.crypto import proof_of_work
from quorate.crypto.signing import Identity
from quorate.model.network_membership import DIRECT_MEMBERS_MAX
from quorate.model.networks.admission import DeskRefusal, DeskRequest, JoinRequest, RenewRequest, Welcome
from quorate.model.protocols import NEWEST, OLDEST
from quorate.model.serialization.codec import decode, encode
from quorate.model.signing.identity import Suite
from quorate.model.transaction import TransferCredits
from quorate.node.admission.invitation import Invitation
from quorate.node.admission.newcomer import join_through
from quorate.node.admission.requests import Newcomer, read_answer, signed_request
from quorate.node.roles.authority.role import AuthorityRole

ANN, BEN, REX = newcomer("ann"), newcomer("ben"), newcomer("rex", "requester")


def told(story: Story, **parts: Any) -> None:
    world = play(story, **{"providers": 1, "roles": WITH_AUTHORITY, **parts})
    assert world.computers[FOUNDER].node.fault_log.faults == 0


def with_places(places: int) -> dict[str, Any]:
    """The roles of a network that is full early. The genesis takes four places."""
    office = OFFICE._replace(check_room=lambda members: check_room(DIRECT_MEMBERS_MAX - places + members, hubs=False))
    return {FOUNDER: lambda node: AuthorityRole(node, office)}


def admitted(world: World) -> list[str]:
    """The latecomers, as the ledger's node knows them."""
    members = world.computers["sequencer"].node.members.all()
    return sorted(one.name for one in members if one.joined_ms > world.town.genesis.created_ms and not one.removed_ms)


async def uses(world: World) -> int:
    return sum(view.used for view in await world.customers[0].invitations())


async def restart(world: World) -> None:
    await world.computers[FOUNDER].kill()
    await world.computers[FOUNDER].start()


def request_of(world: World, line: str, who: Newcomer) -> JoinRequest:
    keys = who.identity.bundle, who.user and who.user.bundle, who.tls_key.public_pem, Invitation.parse(line).secret
    return JoinRequest(world.town.network, who.name, who.role, *keys, 0, VirtualClock().now_ms())


@pytest.mark.slow
def test_the_invitation_names_operator_and_neighbourhood_and_the_authority_keeps_no_secret() -> None:
    async def story(world: World) -> None:
        founder = world.customers[0]
        made = await founder.invite(operator="acme", neighbourhood="north", machines=2)
        await restart(world)
        for who in (ANN, REX):
            welcome = await join(world, made.line, who)
            assert (welcome.genesis, welcome.connect) == (encode(world.town.genesis), OFFICE.connect)
        assert [(one.name, one.role, one.operator, one.neighbourhood) for one in await founder.members()][-2:] == [
            ("ann", "provider", "acme", "north"),
            ("rex", "requester", "acme", "north"),
        ]
        ((_, row),) = world.computers[FOUNDER].disk.store.scan("invitation")
        assert Invitation.parse(made.line).secret not in row
        assert made.line[-32:] not in repr((made, Invitation.parse(made.line), row, await founder.invitations()))
        assert (await founder.invite(operator="acme")).neighbourhood == "north"
        first, second = await founder.invite(), await founder.invite()
        assert first.operator == first.neighbourhood != second.operator

    told(story)


@pytest.mark.slow
def test_a_member_that_has_gone_gives_no_use_of_its_invitation_back() -> None:
    """Otherwise it could fetch the treasury's gift again and again."""

    async def story(world: World) -> None:
        made = await world.customers[0].invite()
        await join(world, made.line, ANN)
        await world.customers[0].remove_member("ann", keep_invitation=True)
        with pytest.raises(errors.InvitationRefused, match="already used"):
            await join(world, made.line, newcomer("ann", keys="new"))

    told(story)


@pytest.mark.slow
def test_a_network_of_hybrid_keys_admits_no_classical_node(monkeypatch: pytest.MonkeyPatch) -> None:
    suite = Suite.ED25519_ML_DSA_65

    def make_hybrid(name: str) -> Identity:
        return Identity.generate(suite, Random(name).randbytes)

    async def story(world: World) -> None:
        made = await world.customers[0].invite()
        with pytest.raises(errors.QuorateError, match="suite"):
            await join(world, made.line, ANN)
        await join(world, made.line, BEN._replace(identity=make_hybrid("ben")))
        assert admitted(world) == ["ben"]

    monkeypatch.setattr("tests.world.simulation.town.identity_of", make_hybrid)
    monkeypatch.setattr(
        "tests.world.simulation.town.genesis_of", lambda *given: replace(genesis_of(*given), suites=(str(suite),))
    )
    told(story)


def test_an_invitation_with_bad_terms_is_not_made() -> None:
    async def story(world: World) -> None:
        await world.customers[0].invite(operator="acme")
        bad = [("machines", 0), ("machines", 10**6), ("minutes", -1), ("minutes", 10**15), ("role", "king")]
        for field, value in [*bad, ("operator", "a\x1b[2J"), ("operator", "uninvited"), ("neighbourhood", "south")]:
            with pytest.raises(errors.InvalidField, match=f"^{field}: .*fix: "):
                await world.customers[0].invite(**{"operator": "acme", field: value})
        with pytest.raises(errors.PolicyRefused, match="the founder's"):
            await world.customers[1].invite()
        for text in ("", "abcd", "a/b"):
            with pytest.raises(errors.InvalidField, match="quorate network invitations"):
                await world.customers[0].revoke_invitation(text)
        assert len(await world.customers[0].invitations()) == 1

    told(story, nodes=2)


def test_used_expired_revoked_and_forged_invitations_are_refused() -> None:
    async def story(world: World) -> None:
        founder = world.customers[0]
        used, expired, revoked = [await founder.invite(minutes=minutes) for minutes in (1, 1, 15)]
        await join(world, used.line, ANN)
        await founder.revoke_invitation(revoked.id)
        await restart(world)
        await asyncio.sleep(61)
        lines = {"already used": used.line, "expired": expired.line, "revoked": revoked.line}
        for reason, line in (lines | {"unknown": used.line[:-32] + "0" * 32, "no secret": used.line[:-33]}).items():
            with pytest.raises(errors.InvitationRefused, match=f"{reason}.*quorate network invite"):
                await join(world, line, BEN)
        with pytest.raises(errors.InvalidField, match="paste the whole line") as cut:
            await join(world, used.line[:-1], BEN)
        assert used.line[-20:-1] not in str(cut.value)
        assert [view.state for view in await founder.invitations()] == ["used", "expired", "revoked"]
        assert (await join(world, used.line, ANN)).name == "ann", "her first answer may have been lost"
        assert (admitted(world), await uses(world)) == (["ann"], 1)

    told(story)


def test_a_refused_newcomer_spends_nothing_and_may_try_again() -> None:
    async def story(world: World) -> None:
        line = (await world.customers[0].invite()).line
        for error, reason, who, ahead_ms in (
            (errors.NameTaken, "another --name", ANN._replace(name="p00"), 0),
            (errors.InvitationRefused, "does not admit a validator", ANN._replace(role="validator"), 0),
            (errors.ClockSkew, "120 s ahead", ANN, 120_000),
            (errors.ClockSkew, "600 s behind", ANN, -600_000),
            (errors.AlreadyJoined, "has an account", REX._replace(user=world.town.identities["customer0"]), 0),
        ):
            with pytest.raises(error, match=reason):
                await join(world, line, who, ahead_ms)
            assert (admitted(world), await uses(world)) == ([], 0)
        await join(world, line, REX)
        with pytest.raises(errors.PolicyRefused, match="quorate ledger hand-over"):
            await world.customers[0].invite(role="validator")
        line = (await world.customers[0].invite()).line
        for twice in (
            REX._replace(name="max"),
            REX._replace(role="provider", user=None),
            REX._replace(user=ANN.identity),
        ):
            with pytest.raises(errors.AlreadyJoined):
                await join(world, line, twice)
        assert (admitted(world), await uses(world)) == (["rex"], 1)

    told(story)


def test_a_provider_brings_a_user_only_with_an_invitation_for_both_roles() -> None:
    async def story(world: World) -> None:
        both, founder = REX._replace(role="provider"), world.customers[0]
        for role, other in (("provider", "requester"), ("requester", "provider")):
            with pytest.raises(errors.InvitationRefused, match=f"does not admit a {other}"):
                await join(world, (await founder.invite(role=role)).line, both)
        await join(world, (await founder.invite()).line, both)
        node, user = (world.money.state.accounts[keys.node_id] for keys in (REX.identity, REX.user))
        rule = world.town.genesis.joining
        assert (node.role, node.stake_micro, user.balance_micro) == ("provider", rule.stake_micro, rule.credits_micro)

    told(story)


def test_the_desk_believes_no_check_of_the_newcomer() -> None:
    async def story(world: World) -> None:
        good, signers = request_of(world, (await world.customers[0].invite()).line, REX), [REX.identity, REX.user]
        signed = decode(signed_request(good, signers), DeskRequest)
        for error, question in (
            (errors.BadSignature, encode(replace(signed, body=encode(replace(good, tls_key=BEN.tls_key.public_pem))))),
            (errors.BadSignature, signed_request(good, [BEN.identity, REX.user])),
            (errors.BadSignature, signed_request(good, [REX.identity, BEN.identity])),
            (errors.BadSignature, signed_request(good, [REX.identity])),
            (errors.InvalidField, signed_request(replace(good, tls_key=b"no key"), signers)),
            (errors.InvalidField, signed_request(replace(good, name="\x1b[2J"), signers)),
            (errors.InvalidField, signed_request(replace(good, user=None), [REX.identity])),
            (errors.InvitationRefused, signed_request(replace(good, secret=b""), signers)),
            (errors.ClockSkew, signed_request(replace(good, now_ms=0), signers)),
            (errors.WrongNetwork, signed_request(replace(good, network=bytes(32)), signers)),
            (errors.OtherVersion, cbor2.dumps({"version": NEWEST + 1, "other": "fields"})),
        ):
            with pytest.raises(error):
                read_answer(await ask_desk(world, question), Welcome)
        assert await uses(world) == 0
        assert read_answer(await ask_desk(world, encode(signed)), Welcome).name == "rex"

    told(story)


@pytest.mark.slow
def test_the_newcomer_believes_no_desk_of_another_version_or_network() -> None:
    async def story(world: World) -> None:
        line = (await world.customers[0].invite()).line
        good, others = await join(world, line, ANN), await join(world, line, ANN._replace(tls_key=BEN.tls_key))
        terms = await ask_desk(world, b"")
        for error, *answers in (
            (errors.OtherVersion, cbor2.dumps({"version": NEWEST + 1})),
            (errors.WrongNetwork, terms, encode(replace(good, genesis=encode(replace(world.town.genesis, name="x"))))),
            (errors.WrongNetwork, terms, encode(replace(good, authority_pem=good.certificate_pem))),
            (errors.BadSignature, terms, encode(replace(good, certificate_pem=CERTIFIER.certificate_pem))),
            (errors.BadSignature, terms, encode(others)),
        ):

            async def false_desk(question: bytes, answers: list[bytes] = answers) -> bytes:
                return answers.pop(0)

            with pytest.raises(error):
                await join_through(false_desk, Invitation.parse(line), ANN, VirtualClock().now_ms)

    told(story)


async def insisted(world: World, line: str, who: Newcomer) -> str:
    """The name of a newcomer who asks until it knows, or the class of its refusal."""
    while True:
        try:
            return (await join(world, line, who)).name
        except errors.WorldError:
            await asyncio.sleep(0.004)
        except errors.UserError as refusal:
            return type(refusal).__name__


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(6))
def test_three_uses_admit_three_of_a_crowd_whenever_the_power_fails(seed: int) -> None:
    async def story(world: World) -> None:
        line, dice = (await world.customers[0].invite(machines=3)).line, Random(seed)
        crowd = [newcomer(f"m{number // 2}", keys=str(number)) for number in range(10)] * 2
        dice.shuffle(crowd)
        asking = asyncio.gather(*(insisted(world, line, who) for who in crowd))
        for _ in range(8):
            await asyncio.sleep(dice.choice((0.002, 0.006, 0.02, 0.3)) * dice.random())
            victim = world.computers[dice.choice((FOUNDER, FOUNDER, "sequencer"))]
            await victim.kill()
            await victim.start()
        welcomed = {
            (end, who.identity.node_id) for who, end in zip(crowd, await asking, strict=True) if end == who.name
        }
        await asyncio.sleep(10)
        assert sorted(name for name, _ in welcomed) == admitted(world)
        assert len(welcomed) == await uses(world) == 3

    told(story, seed=seed, weather=Weather(drop_per_mille=100, duplicate_per_mille=200, reorder_per_mille=200))


@pytest.mark.slow
def test_a_place_is_kept_while_the_ledger_is_away_and_counts_against_a_full_network() -> None:
    async def story(world: World) -> None:
        line = (await world.customers[0].invite(machines=2)).line
        await world.computers["sequencer"].kill()
        with pytest.raises(errors.NoNetwork, match="your place is kept"):
            await join(world, line, ANN)
        await restart(world)
        with pytest.raises(errors.PolicyRefused, match="full"):
            await join(world, line, BEN)
        await world.computers["sequencer"].start()
        await join(world, line, ANN)
        assert (admitted(world), await uses(world)) == (["ann"], 1)

    told(story, roles=with_places(5))


@pytest.mark.slow
def test_validators_register_and_remove_as_a_sequencer_does() -> None:
    async def story(world: World) -> None:
        founder = world.customers[0]
        await world.computers["v3"].kill()
        await join(world, (await founder.invite()).line, REX)
        await join(world, (await founder.invite(role="validator")).line, newcomer("vera", "validator"))
        await founder.remove_member("rex")
        assert [(one.name, one.state) for one in await founder.members()][-2:] == [
            ("rex", "removed"),
            ("vera", "unreachable"),
        ]
        await world.computers["v3"].start()

    told(story, validators=4)


@pytest.mark.slow
def test_a_late_copy_of_a_refused_registration_makes_no_member() -> None:
    async def pay(world: World, payer: str, payee: str) -> None:
        terms = world.computers[payee].node_id, TREASURY_MICRO, VirtualClock().now_ms() + 60_000, bytes(32)
        assert await world.post(payer, TransferCredits(world.town.network, *terms)) == "ok"

    async def story(world: World) -> None:
        line, sent = (await world.customers[0].invite()).line, []
        await pay(world, FOUNDER, "p00")
        world.wire.taps.append(lambda *message: sent.append(message))
        with pytest.raises(errors.PolicyRefused, match=r"^treasury: .*the same invitation"):
            await join(world, line, ANN)
        await pay(world, "p00", FOUNDER)
        await join(world, line, BEN)
        world.wire.slip(*next(message for message in sent if ANN.identity.bundle.ed25519 in message[2]))
        await asyncio.sleep(10)
        assert world.computers[FOUNDER].node.members.get(ANN.identity.node_id).removed_ms
        assert admitted(world) == ["ben"]

    told(story)


@pytest.mark.slow
def test_a_removed_member_comes_back_neither_with_its_keys_nor_with_its_invitation() -> None:
    async def story(world: World) -> None:
        founder = world.customers[0]
        made = await founder.invite(machines=9)
        for who in (ANN, BEN, newcomer(BEN.identity.node_id.hex()[:12])):
            await join(world, made.line, who)
        with pytest.raises(errors.InvalidField, match="matches 2 members"):
            await founder.remove_member(BEN.identity.node_id.hex()[:12])
        assert not (await founder.remove_member(BEN.identity.node_id.hex(), keep_invitation=True)).revoked
        assert [(await founder.remove_member("ann")).revoked for _ in range(2)] == [made.id, ""]
        assert [one.name for one in await founder.members() if one.state == "removed"] == ["ann", "ben"]
        with pytest.raises(errors.NotAMember, match="removed"):
            await join(world, (await founder.invite()).line, ANN)
        with pytest.raises(errors.InvitationRefused, match="revoked"):
            await join(world, made.line, newcomer("ann", keys="new"))
        for name in (FOUNDER, "sequencer"):
            with pytest.raises(errors.PolicyRefused, match="the network depends on it"):
                await founder.remove_member(name)
        for name in ("", "nobody", "customer0"):
            with pytest.raises(errors.NotAMember, match="quorate network members"):
                await founder.remove_member(name)

    told(story)


@pytest.mark.slow
def test_a_puzzle_admits_where_the_genesis_says_so_and_all_solvers_are_one_operator() -> None:
    async def story(world: World) -> None:
        line, network = (await world.customers[0].invite()).line[:-33], world.town.network
        hers, his = (proof_of_work.search(network, who.identity.node_id, range(10**6), 12) for who in (ANN, BEN))
        for changes in ({"solution": hers}, {"solution": his, "role": "validator"}):
            question = signed_request(replace(request_of(world, line, BEN), **changes), [BEN.identity])
            assert decode(await ask_desk(world, question), DeskRefusal).error == "InvitationRefused"
        assert {(await join(world, line, who)).operator for who in (ANN, BEN, REX)} == {"uninvited"}
        with pytest.raises(errors.PolicyRefused, match="full"):
            await join(world, line, newcomer("max"))
        await join(world, (await world.customers[0].invite()).line, newcomer("max"))
        assert 200 < sum(proof_of_work.solves(bytes(32), bytes(32), number, 4) for number in range(4096)) < 320

    told(story, puzzle_bits=12, roles=with_places(14))


def mutated(data: bytes, dice: Random) -> bytes:
    at = dice.randrange(len(data))
    piece = dice.choice(
        (b"", dice.randbytes(1), dice.randbytes(9), bytes([data[at] ^ 1 << dice.randrange(8)]), data[:at])
    )
    return data[:at] + piece + data[at + dice.choice((0, 1, 1, 1, 1, 9, len(data))) :]


@pytest.mark.parametrize("seed", seeds(2))
@pytest.mark.slow
def test_mutated_requests_get_typed_refusals_and_change_nothing(seed: int) -> None:
    async def story(world: World) -> None:
        line, dice, seen = (await world.customers[0].invite()).line, Random(seed), Counter[str]()
        member, joining = world.town.identities["p00"], request_of(world, line, REX)
        renewing = RenewRequest(joining.network, member.bundle, joining.tls_key, joining.now_ms)
        good = [signed_request(joining, [REX.identity, REX.user]), signed_request(renewing, [member])]
        # No signature covers the version, so the same request is as good in each version that the admission endpoint
        # speaks.
        spoken = range(OLDEST, NEWEST + 1)
        as_good = [encode(replace(decode(one, DeskRequest), version=version)) for one in good for version in spoken]
        for _ in range(2000):
            if (question := mutated(dice.choice(good), dice)) not in (*as_good, b""):
                seen[decode(await ask_desk(world, question), DeskRefusal).error] += 1
        for _ in range(200):  # a member can sign any bytes as its TLS key
            await ask_desk(world, signed_request(replace(renewing, tls_key=mutated(renewing.tls_key, dice)), [member]))
        assert {"MalformedBytes", "BadSignature", "NotAMember", "WrongNetwork"} <= set(seen)
        assert (admitted(world), await uses(world)) == ([], 0)
        await join(world, line, REX)

    told(story)


@pytest.mark.slow
def test_an_operator_gets_a_second_validator_only_after_its_first_is_removed() -> None:
    async def story(world: World) -> None:
        founder, vera = world.customers[0], newcomer("vera", "validator")
        line = (await founder.invite(role="validator", operator="v1")).line
        with pytest.raises(errors.PolicyRefused, match=r"^operator: .*fix: .*quorate network remove v1"):
            await join(world, line, vera)
        assert await uses(world) == 0
        assert vera.identity.node_id not in world.money.state.accounts
        await join(world, (await founder.invite(operator="v1")).line, ANN)
        await founder.remove_member("v1")
        await join(world, line, vera)

    told(story, validators=4)
