"""Networks of separate processes for the tests in folders named `e2e`. A failed test shows the end of their logs.

A module says what it needs: `NODES = 7` providers (default 4), `WIRE_LOG = True` to keep everything that is sent,
`USERS = 3` with an account each (default 1), `EPOCH_MS = 2000` for how long an epoch of contracts is,
`WINDOWS = QUICK_REFUNDS` if it would wait for the settlements of failed jobs, `PROVIDER_ENTRY` for providers
that start with a script of the tests.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator

import pytest
from tests.support.networks.network import WINDOWS, Network, running

from quorate import Quorate
from quorate.home.processes import ENTRY
from quorate.node.deployment.configs import Switches
from quorate.node.deployment.new_network import EPOCH_MS

LOG_LINES = 30
_networks: list[Network] = []


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed:
        for network in _networks:
            for name in sorted(network.ids):
                tail = network.log(name).splitlines()[-LOG_LINES:] if not name.startswith("client") else []
                report.sections.append((f"log of {name}", "\n".join(tail)))
    return report


@pytest.fixture(scope="module")
def network(request: pytest.FixtureRequest) -> Iterator[Network]:
    """One network for all tests of a module."""
    nodes, wire_log = getattr(request.module, "NODES", 4), getattr(request.module, "WIRE_LOG", False)
    users = getattr(request.module, "USERS", 1)
    epoch_ms = getattr(request.module, "EPOCH_MS", EPOCH_MS)
    windows = getattr(request.module, "WINDOWS", WINDOWS)
    entry = getattr(request.module, "PROVIDER_ENTRY", ENTRY)
    with running(
        nodes, switches=Switches(wire_log), epoch_ms=epoch_ms, users=users, windows=windows, provider_entry=entry
    ) as started:
        _networks.append(started)
        yield started
        _networks.remove(started)


@pytest.fixture(scope="module")
def client(network: Network) -> Quorate:
    return network.client()
