"""Behind hubs, no member can delay another: not by sleeping, not by a slow line, and not by sending much."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from tests.support.machines.host_faults import slowed
from tests.support.machines.hosts import lacking
from tests.support.networks.network import until
from tests.support.transport.transport_mesh import LAPTOPS, Call, Mesh, formed_mesh

from quorate.model.units import MIB

pytestmark = [pytest.mark.slow, pytest.mark.alone, pytest.mark.skipif(bool(lacking()), reason=lacking())]

MEMBERS = 17
"""From this size on, spokes follow only the peers in use."""
HOLDERS, BYSTANDERS = range(5, 9), range(9, 15)
DELAY_S_MAX = 3


@pytest.fixture
def mesh() -> Iterator[Mesh]:
    with formed_mesh(MEMBERS) as formed:
        yield formed


def run_beside_bystanders(mesh: Mesh, calls: list[Call], span_s: int) -> list[float]:
    """Return the results of the calls, and check that unrelated members could talk throughout the span."""
    results = mesh.call([*calls, *((one, "watch", one + 1, span_s) for one in BYSTANDERS)])
    assert max(results[len(calls) :]) <= DELAY_S_MAX
    return results[: len(calls)]


def test_a_laptop_that_falls_asleep_while_receiving_delays_nobody_and_returns(mesh: Mesh) -> None:
    mesh.introduce((holder, 3) for holder in HOLDERS)
    with mesh.hosts["laptop3"].cut_off():
        run_beside_bystanders(mesh, [(holder, "push", 3, 4) for holder in HOLDERS], 15)
    mesh.await_echoes(mesh.list_usual_pairs(), 60)


def test_slow_laptops_delay_nobody_and_use_most_of_their_lines(mesh: Mesh) -> None:
    pairs = [(laptop, holder) for laptop in LAPTOPS for holder in HOLDERS]
    span_s = 25  # only whole ranges count, so a shorter span would understate the rate
    mesh.introduce(pairs)
    with slowed(mesh.lan, mesh.hosts["laptop3"], 8), slowed(mesh.lan, mesh.hosts["laptop4"], 8):
        downloads = [(laptop, "download", holder, span_s) for laptop, holder in pairs]
        assert sum(run_beside_bystanders(mesh, downloads, span_s)) >= 30, "the two lines allow 47 MiB"
        (large_message_s,) = mesh.call([(HOLDERS[0], "echo", 3, 40, 8 * MIB)])
        assert large_message_s <= 40


def test_crossing_bursts_arrive_whole_without_a_key_exchange(mesh: Mesh) -> None:
    pairs = mesh.list_neighbours(4)
    mesh.introduce(pairs)
    before = mesh.read_counts()
    with slowed(mesh.lan, mesh.hosts["hub"], 100):
        mesh.call([(one, "push", other, 1) for one, other in pairs])
        until(lambda: mesh.read_counts()["pushed_bytes"] >= len(pairs) * MIB, 60, 0.5)
    used = mesh.read_counts() - before
    assert (used["pushed_bytes"], used["key_requests"]) == (len(pairs) * MIB, 0)
