"""Certificates are renewed in time, and after their expiry, but only for members."""

from __future__ import annotations

import asyncio
from random import Random
from unittest.mock import Mock

import pytest
from tests.world.network.authority import CERTIFIER, OFFICE, WITH_AUTHORITY, ask_desk
from tests.world.simulation.genesis import FOUNDER
from tests.world.simulation.world import World, play

from quorate.crypto.tls_certificates import CERTIFICATE_MS, Authority, Lifetime, TlsKey, expiry_of
from quorate.errors import NoNetwork, NotAMember, PolicyRefused, WrongNetwork
from quorate.model.units import DAY_MS
from quorate.node.admission.certificate_renewal import LOOK_S, Certificates, Renewal
from quorate.node.admission.trusted_authorities import TrustedAuthorities, TrustFiles

pytestmark = pytest.mark.slow


DRAW = Random("renewal").randbytes
KEY = TlsKey.generate(DRAW)


def renewal_of(world: World, age_ms: int, kept: list[bytes], issuer: Authority = CERTIFIER) -> Renewal:
    node = world.computers["p00"].node
    first = issuer.issue(node.node_id, KEY.public_pem, Lifetime(node.now() - age_ms, CERTIFICATE_MS), DRAW)
    files = TrustFiles(CERTIFIER.certificate_pem, OFFICE.address, None, (CERTIFIER.certificate_pem,), Mock(), Mock())
    trusted = TrustedAuthorities(node, files, lambda address, fingerprint, question: ask_desk(world, question))
    return Renewal(node, Certificates(first, KEY, kept.append), trusted)


def test_a_running_node_renews_once_after_ten_days_even_if_the_founder_is_away_at_first() -> None:
    async def story(world: World) -> None:
        kept, node = list[bytes](), world.computers["p00"].node
        renewal = renewal_of(world, 10 * DAY_MS - 30_000, kept)
        await renewal.before_start()
        node.spawn(renewal.keep_up())
        await asyncio.sleep(5)
        await world.computers[FOUNDER].kill()
        await asyncio.sleep(LOOK_S)
        assert not kept
        await world.computers[FOUNDER].start()
        await asyncio.sleep(3 * LOOK_S)
        assert [round((expiry_of(one) - node.now()) / DAY_MS) for one in kept] == [30]

    play(story, providers=1, roles=WITH_AUTHORITY)


def test_an_expired_certificate_is_renewed_without_the_ledger_but_not_after_a_removal() -> None:
    async def story(world: World) -> None:
        kept, founder, sequencer = list[bytes](), world.computers[FOUNDER], world.computers["sequencer"]
        await founder.kill()
        await sequencer.kill()
        with pytest.raises(NoNetwork, match="must be renewed"):
            await renewal_of(world, 99 * DAY_MS, kept).before_start()
        await asyncio.gather(renewal_of(world, 99 * DAY_MS, kept).before_start(), founder.start())
        with pytest.raises(PolicyRefused):  # it must still get its certificate
            await world.customers[0].remove_member("sequencer")
        with pytest.raises(NoNetwork, match="the removal is saved"):
            await world.customers[0].remove_member("p00")
        await founder.kill()
        for computer in (founder, sequencer):
            await computer.start()
            await asyncio.sleep(5)
            with pytest.raises(NotAMember, match="p00 has been removed"):
                await renewal_of(world, 99 * DAY_MS, kept).before_start()
        assert len(kept) == 1
        assert world.computers["p00"].node_id not in founder.node.members.ids

    play(story, providers=1, roles=WITH_AUTHORITY)


def test_a_certificate_of_another_network_is_named_as_such() -> None:
    async def story(world: World) -> None:
        other = Authority.create("world", Lifetime(world.town.genesis.created_ms, CERTIFICATE_MS), DRAW)
        with pytest.raises(
            WrongNetwork, match=r"tls\.pem: this node's TLS certificate belongs to another network; fix"
        ):
            await renewal_of(world, 0, [], other).before_start()

    play(story, providers=1, roles=WITH_AUTHORITY)
