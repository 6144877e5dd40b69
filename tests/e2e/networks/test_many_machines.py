"""Networks over several hosts, each with its own addresses and processes. Every member joins by the real commands.

Each test is a whole story with its own network, so that it can run alone.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
from tests.support.commands import is_refused
from tests.support.ledger.book import read_book
from tests.support.long_mode import LARGE, LONG
from tests.support.machines.hosts import Host, Lan, bridged, lacking
from tests.support.machines.spread import PATIENCE_S, all_serve, await_providers, ends_well, invitation, join, private
from tests.support.networks.network import until
from tests.support.programs import guests

import quorate
from quorate import Quorate

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(lacking()), reason=lacking())]

BUYER = ("--role", "requester", "--no-runs-jobs")
JOBS = 50 if LARGE else 20
ADVICE = "WireGuard or Tailscale"


@pytest.fixture
def lan() -> Iterator[Lan]:
    with bridged() as made:
        yield made
        print(made.logs())


def create(founder: Host, address: str) -> str:
    return str(founder.asks("network", "create", "--listen", f"{address}:7700")["invitation"])


def invited(founder: Host) -> str:
    """An invitation through the API, which saves the start of a command."""
    with quorate.connect(founder.home) as client:
        return client.invite().line


def state_of(client: Quorate, name: str) -> str:
    return next(member.state for member in client.members() if member.name == name)


def test_a_network_grows_and_loses_members_while_it_works(lan: Lan) -> None:
    a, b, c, d, e, laptop = map(lan.host, [*"abcde", "laptop"])
    first = create(a, a.address)
    join(b, first)
    join(c, invitation(a))
    is_refused(d.tries("node", "join", first), "InvitationRefused")
    assert not list(d.home.rglob("*.key"))
    is_refused(b.tries("node", "join", first), "AlreadyJoined")
    join(laptop, invited(a), *BUYER)
    all_serve(laptop, "b", "c")
    join(d, invited(a))
    await_providers(a, "b", "c", "d")
    one_joins_and_one_is_killed(a, newcomer=e, victim=d)
    a_removed_member_tries_on(a, laptop, removed=d)


def one_joins_and_one_is_killed(founder: Host, newcomer: Host, victim: Host) -> None:
    """Two of three have to agree, because the earlier jobs know no fourth provider."""
    line, inputs = invited(founder), [b"job %d" % number for number in range(JOBS)]
    with quorate.connect(founder.home) as client, ThreadPoolExecutor(1) as beside:
        drafts = [private(given, 3, threshold=2) for given in inputs]
        joining = beside.submit(join, newcomer, line)
        part = 2 * JOBS // 5
        jobs = [*client.submit_many(drafts[:part])]
        until(lambda: joining.done() or any(one.name == newcomer.name for one in client.members()), PATIENCE_S, 0.1)
        jobs += client.submit_many(drafts[part : 2 * part])
        victim.kill()
        joining.result()
        await_providers(founder, "b", "c", "e")
        jobs += client.submit_many(drafts[2 * part :])
        for job, given in zip(jobs, inputs, strict=True):
            ends_well(client, job, given)
        book = read_book(founder.home / "sequencer" / "store.db", client.genesis)
    assert [len(book.settlements_of(job)) for job in jobs] == [1] * JOBS


def a_removed_member_tries_on(founder: Host, requester: Host, removed: Host) -> None:
    """It is cut off when it is removed, so it never hears of it. Its certificate is still valid."""
    removed.quorate("node", "start")
    await_providers(requester, "b", "c", "d", "e")
    with quorate.connect(requester.home) as client:
        with removed.cut_off():
            founder.quorate("network", "remove", removed.name)
            until(lambda: state_of(client, removed.name) == "removed", PATIENCE_S, 0.1)
            until(lambda: removed.tries("node", "status").returncode, PATIENCE_S, 2)
        all_serve(requester, "b", "c", "e")
        until(lambda: client.node_state().peers == 5, PATIENCE_S, 0.1)
        assert removed.tries("node", "status").returncode


def start_with_links(host: Host, *links: str) -> None:
    for path in host.home.glob("*/config.json"):
        path.write_text(json.dumps(json.loads(path.read_text()) | {"links": links}))
    host.quorate("node", "start")


def test_cloud_office_and_home_in_one_network(lan: Lan) -> None:
    """The founder has a name. The cloud is far and loses packets, the office is away at times, the home has NAT
    and at last only QUIC."""
    founder, cloud, office = lan.host("founder"), lan.host("cloud", delay_ms=50), lan.host("office")
    cloud.lose(10)
    join(cloud, create(founder, "founder.test"))
    join(office, invited(founder))
    home = join(lan.behind_nat("home"), invited(founder))
    all_serve(founder, "cloud", "office", "home", given=os.urandom(200_000))

    with office.cut_off():
        all_serve(founder, "cloud", "home")
    all_serve(founder, "cloud", "office", "home")

    founder.kill()
    home.kill()
    home.nft("table inet only_udp { chain out { type filter hook output priority 0; meta l4proto tcp drop; }; }")
    start_with_links(founder, "tls", "quic")
    start_with_links(home, "quic")
    all_serve(founder, "cloud", "office", "home")


@pytest.mark.drawn
def test_providers_behind_nats_serve_all_but_a_requester_behind_another(lan: Lan) -> None:
    founder = lan.host("founder")
    join(lan.behind_nat("b"), create(founder, founder.address))
    join(lan.behind_nat("c"), invited(founder), "--listen", "none")
    all_serve(founder, "b", "c")
    all_serve(join(lan.host("later"), invited(founder), *BUYER), "b", "c")

    laptop = join(lan.behind_nat("laptop"), invited(founder), *BUYER)
    with quorate.connect(laptop.home) as client:
        until(lambda: "2 more cannot be reached" in client.quote(private(b"")).detail, PATIENCE_S, 0.2)
    is_refused(laptop.tries("run", str(guests.ANSWER)), "CohortTooLarge", ADVICE)
    for command in ("node status", "network members"):
        assert ADVICE in " ".join(laptop.tries(*command.split()).stderr.split())


@pytest.mark.drawn
def test_hubs_carry_a_job_between_two_nats(lan: Lan) -> None:
    founder = lan.host("founder")
    made = founder.asks("network", "create", "--listen", f"{founder.address}:7700", "--hubs")
    join(lan.behind_nat("b"), made["invitation"])
    laptop = join(lan.behind_nat("laptop"), invited(founder), *BUYER)
    all_serve(laptop, "b", given=os.urandom(200_000))


@pytest.mark.drawn
def test_a_network_without_ipv4(lan: Lan) -> None:
    """The long mode has twenty providers."""
    founder, names = lan.host("founder", ipv4=False), [f"p{number}" for number in range(20 if LONG > 1 else 1)]
    laptop = join(lan.host("laptop", ipv4=False), create(founder, f"[{founder.address6}]"), *BUYER)
    for name in names:
        join(lan.host(name, ipv4=False), invited(founder))
    await_providers(laptop, *names)
    inputs = [name.encode() for name in names * 2]
    with quorate.connect(laptop.home) as client:
        jobs = client.submit_many([private(given, min(3, len(names))) for given in inputs])
        for job, given in zip(jobs, inputs, strict=True):
            ends_well(client, job, given)
