"""The processes of a network as such: they come, go and come back, and leave nothing behind."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.networks.network import Network, children, is_gone, running, until
from tests.support.programs import guests

from quorate.errors import NetworkRunning
from quorate.node.deployment import control, localnet

pytestmark = pytest.mark.slow

NODES = 2


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with running(NODES, forks=False) as started:
        yield started


def test_every_party_is_a_process_with_keys_and_a_store_of_its_own(network: Network) -> None:
    processes = control.status(network.home)
    assert {process.name for process in processes} == {"sequencer", "node", "provider-1", "provider-2"}
    assert all(process.alive for process in processes)
    assert len({process.pid for process in processes}) == len({process.port for process in processes}) == 4
    assert len(set(network.ids.values())) == 5
    for name in network.ids:
        held = {path.name for path in (network.home / name).iterdir()}
        assert "identity.key" in held
        assert ("store.db" in held) == (name != "client")
        assert ("seal.key" in held) == name.startswith("provider")


@pytest.mark.parametrize("forks", [False, True], ids=["spawned", "forked"])
def test_a_network_comes_up_with_every_offer_on_the_ledger(forks: bool) -> None:
    """As `quorate localnet up --nodes 4` does it: keys, genesis, six processes."""
    with running(4, forks=forks) as network:
        assert network.client().network().standing_offers == 4


def test_a_running_network_is_left_as_it_is(network: Network) -> None:
    before = [network.process(name) for name in sorted(network.ids) if name != "client"]
    for nodes in (None, NODES):
        assert localnet.up(network.home, nodes).was_up
    with pytest.raises(NetworkRunning, match="is already running with 2 providers, not 3"):
        localnet.up(network.home, 3)
    assert before == [network.process(name) for name in sorted(network.ids) if name != "client"]
    control.end_supervisor(network.home)


def test_workers_die_with_their_provider(network: Network) -> None:
    workers = until(lambda: network.workers("provider-1"), 10)
    network.kill("provider-1")
    until(lambda: all(is_gone(pid) for pid in workers), 5)
    network.respawn("provider-1")
    until(lambda: network.client().network().peers == NODES + 1, 20)


def test_it_stops_and_comes_back_with_all_it_knew(network: Network) -> None:
    with network.client() as client:
        network.await_standing()
        job = client.submit(guests.private(guests.REVERSE, b"abc", NODES))
        assert client.wait(job, 30).decrypt() == b"cba"
        balance = network.book().balance_micro(network.ids["client"])
    pids = [process.pid for process in control.status(network.home)]
    pids += [worker for pid in pids for worker in children(pid)]
    assert set(control.down(network.home)) == {"sequencer", "node", "provider-1", "provider-2"}
    assert all(is_gone(pid) for pid in pids)
    assert not (network.home / "node" / "door.sock").exists()
    localnet.up(network.home, NODES)
    with network.client() as client:
        assert client.result(job).decrypt() == b"cba"
        assert client.status(job).settled
        assert network.book().balance_micro(network.ids["client"]) == balance
        assert client.wait(client.submit(guests.private(guests.REVERSE, b"xyz", NODES)), 30).decrypt() == b"zyx"
    control.end_supervisor(network.home)


def test_the_door_is_for_its_owner_alone(network: Network) -> None:
    door = network.home / "node" / "door.sock"
    assert door.stat().st_mode & 0o777 == 0o600
    assert not {path for path in network.home.rglob("store.db*") if path.stat().st_mode & 0o077}


def test_purging_leaves_nothing() -> None:
    with running(1) as other:
        home = other.home
        control.down(home, purge=True)
        assert not home.exists() or not os.listdir(home)


def test_where_nothing_runs_there_is_nothing_to_stop(tmp_path: Path) -> None:
    (tmp_path / "client").mkdir()
    assert control.down(tmp_path, purge=True) == []
    assert (tmp_path / "client").exists(), "no network made it"
