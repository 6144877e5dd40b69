"""Twenty real nodes with delay, loss and a partition. `bench/scale_hosts.py` runs sixty."""

from __future__ import annotations

import pytest
from tests.support.machines.fleet import Fleet
from tests.support.machines.hosts import bridged, lacking

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(lacking()), reason=lacking())]


def test_twenty_nodes_work_before_during_and_after_a_partition() -> None:
    with bridged() as lan:
        try:
            fleet = Fleet(lan)
            fleet.grow_to(20)
            fleet.work(3)
            assert "peers    3;" in fleet.providers[-1].quorate("node", "status"), "a provider meets only the hubs"
            with fleet.partitioned():
                fleet.work(3)
            fleet.work(1, replicas=10)  # more than either side has
            fleet.check_payments()
        finally:
            print(lan.logs())
