"""A founder does as it likes until the upgrade. Then three of four organisations decide, also without it."""

from __future__ import annotations

import asyncio
from functools import partial

import pytest
from tests.world.ledger.test_validators import until
from tests.world.network.authority import OFFICE, join, newcomer
from tests.world.simulation.clock import VirtualClock
from tests.world.simulation.genesis import FOUNDER, STAKE_MICRO
from tests.world.simulation.world import World, play

from quorate.api.endpoints.admission import AUTHORITY
from quorate.errors import InvitationRefused, NoNetwork, PolicyRefused
from quorate.model.responses.admission_views import InvitationOrder, RemovalOrder
from quorate.model.responses.governance_views import AppointmentOrder, ApprovalOrder, TreasuryOrder
from quorate.model.responses.upgrade_views import UpgradeOrder
from quorate.model.transaction import Register, Remove, TransferCredits
from quorate.model.units import HOUR_MS
from quorate.node.admission.invitation import Invitation
from quorate.node.admission.newcomer import join_through
from quorate.node.governance_handler import Governance
from quorate.node.handlers import drain_handler
from quorate.node.handlers.peer_versions import Releases
from quorate.node.roles.authority.admission_handler import answer
from quorate.node.roles.authority.role import AuthorityRole

pytestmark = pytest.mark.slow


DESKS = dict.fromkeys((FOUNDER, "p00"), partial(AuthorityRole, office=OFFICE))


def at(world: World, name: str) -> Governance:
    return world.computers[name].node.part(Governance)


async def share(world: World, *others: str) -> None:
    assert (await at(world, FOUNDER).appoint(AppointmentOrder((FOUNDER, *others)))).state == "done"
    await until(lambda: all(world.computers[name].node.members.governors.threshold == 3 for name in others))


async def abuses(world: World, alias: str, rival: str) -> list[str]:
    """The founder admits itself under another name, removes a rival, and takes from the treasury."""
    network, keys = world.town.network, newcomer(alias).identity
    wishes = (
        Register(network, keys.bundle, "provider", alias, alias, alias, None),
        Remove(network, world.computers[rival].node_id),
        TransferCredits(network, world.computers["p00"].node_id, 9, VirtualClock().now_ms() + HOUR_MS, keys.node_id),
    )
    return [await world.post(FOUNDER, wish) for wish in wishes]


def test_the_founder_acts_alone_only_until_the_upgrade_lets_it_share() -> None:
    async def story(world: World) -> None:
        with pytest.raises(PolicyRefused, match="fix: run quorate network upgrade"):
            await share(world, "p00", "p01", "p02")
        assert await abuses(world, "alias-1", "p03") == ["ok"] * 3
        early = await world.customers[0].invite()
        await world.computers[FOUNDER].node.part(Releases).upgrade(UpgradeOrder(skip_absent=True))
        await share(world, "p00", "p01", "p02")
        assert await abuses(world, "alias-2", "p02") == ["too_few_approvals", "too_few_approvals", "balance_too_low"]
        with pytest.raises(InvitationRefused, match="not approved"):
            await join(world, early.line, newcomer("alias-3"))
        made = await world.customers[0].invite()
        await at(world, "p01").approve(ApprovalOrder(made.proposal))
        await world.computers[FOUNDER].handlers[AUTHORITY].revoke(made.id)
        assert world.money.state.proposals == ()

    play(story, protocol=9, providers=4, roles=DESKS)


def test_only_a_sole_governor_makes_each_machine_of_an_invitation_its_own_operator() -> None:
    async def story(world: World) -> None:
        owner = world.customers[0]
        made = await owner.invite(operator="*", machines=3)
        welcomes = [await join(world, made.line, newcomer(name)) for name in ("gpu", "nas")]
        assert len({one.operator for one in welcomes} - {"gpu", "nas"}) == 2
        assert all(one.neighbourhood == one.operator for one in welcomes)
        copied = await owner.invite(operator=made.operator, machines=2)
        assert (await join(world, copied.line, newcomer("desk"))).operator == made.operator
        await share(world, "p00", "p01", "p02")
        with pytest.raises(PolicyRefused, match="one invitation for each operator"):
            await owner.invite(operator="*", machines=3)
        with pytest.raises(InvitationRefused, match="not approved"):
            await join(world, made.line, newcomer("late"))

    play(story, providers=3, roles=DESKS)


def test_the_others_remove_a_lost_founder_and_admit_without_it() -> None:
    async def story(world: World) -> None:
        await share(world, "p00", "p01", "v2")
        founder, had = world.computers[FOUNDER], world.money.state.treasury_micro
        await founder.kill()
        for name in ("p00", "p01"):
            with pytest.raises(PolicyRefused, match=r"proposal 3 .* needs more approvals"):
                await at(world, name).remove(RemovalOrder(FOUNDER))
        await at(world, "v2").remove(RemovalOrder(FOUNDER))
        made = await world.computers["p00"].handlers[AUTHORITY].invite(InvitationOrder("echo", machines=2))
        await world.computers["p00"].kill()
        await world.computers["p00"].start()

        async def joined(name: str) -> str:
            desk = partial(answer, world.computers["p00"].handlers[AUTHORITY])
            return (
                await join_through(desk, Invitation.parse(made.line), newcomer(name), VirtualClock().now_ms)
            ).operator

        with pytest.raises(InvitationRefused, match=f"2 more have run quorate network approve {made.proposal}"):
            await joined("echo-1")
        for name in ("p01", "v2"):
            view = await at(world, name).approve(ApprovalOrder(made.proposal))
        assert view.motion == "let p00 admit 2 x provider or requester of the new operator echo in echo"
        await asyncio.sleep(2)
        ends = await asyncio.gather(*(joined(f"echo-{number}") for number in range(3)), return_exceptions=True)
        assert (ends[:2], type(ends[2])) == (["echo", "echo"], InvitationRefused)

        await founder.start()
        with pytest.raises(NoNetwork):
            await at(world, FOUNDER).pay(TreasuryOrder(FOUNDER, 1))
        left = await at(world, "p01").view()
        assert (len(left.governors), left.proposals, left.treasury_micro) == (3, (), had - 2 * STAKE_MICRO)

    play(story, validators=4, providers=3, roles=DESKS)


@pytest.mark.parametrize(("validators", "why"), [(0, "the network's only ledger"), (1, "a validator")])
def test_a_founder_does_not_leave_with_the_ledger(validators: int, why: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(drain_handler, "FOUNDER", "v0")  # the operator of a world's first validator

    async def story(world: World) -> None:
        await at(world, FOUNDER).appoint(AppointmentOrder(("p00",)))
        with pytest.raises(PolicyRefused, match=f"cannot leave.* it runs {why}"):
            await world.customers[0].leave()

    play(story, validators=validators, providers=1, roles=DESKS)


def test_a_removal_at_another_desk_ends_the_invitation_of_one_that_has_left_for_ever() -> None:
    async def story(world: World) -> None:
        await at(world, FOUNDER).appoint(AppointmentOrder((FOUNDER, "p00"), 1))
        made = await world.computers[FOUNDER].handlers[AUTHORITY].invite(InvitationOrder("echo", machines=3))
        first = newcomer("echo-1")
        await join(world, made.line, first)
        assert await world.post(FOUNDER, Remove(world.town.network, first.identity.node_id)) == "ok"
        await asyncio.sleep(2)
        await at(world, "p00").remove(RemovalOrder("echo-1"))
        await asyncio.sleep(2)
        for why in ("not approved", "revoked"):
            with pytest.raises(InvitationRefused, match=why):
                await join(world, made.line, newcomer("echo-2"))
            await at(world, FOUNDER).appoint(AppointmentOrder((FOUNDER,)))

    play(story, providers=1, roles=DESKS)
