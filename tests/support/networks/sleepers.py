"""A sealed check that a client submits while half of a real network's providers are switched off."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable

from tests.support.networks.network import Network, until


def run_past_sleepers(network: Network, submit: Callable[[], object]) -> bytes:
    """Return the result of the job that `submit` sends. It needs a sleeper, which gets its key from that client."""
    client, sleepers = network.client(), network.providers[2:]
    for name in sleepers:
        os.kill(network.process(name).pid, signal.SIGTERM)
    until(lambda: not any(map(network.alive, sleepers)), 60)
    submit()
    job = client.page().jobs[0].job
    until(lambda: len(client.status(job).awaited) == len(sleepers), 60, 0.2)
    for name in sleepers:
        network.respawn(name)
    return client.wait(job).decrypt()
