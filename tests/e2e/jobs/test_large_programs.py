"""Large programs on a network: its providers compile each once, keep it, and stop compiling for a cancelled job."""

from __future__ import annotations

import os
import signal
import time
from pathlib import Path

import pytest
from tests.support.networks.network import Network, is_gone, until
from tests.support.programs.large_modules import answering, slow_to_compile

from quorate import Job, Quorate, ResourceLimits
from quorate.crypto.digests import blob_digest
from quorate.jobs.requester.timeouts import SILENCE_MS
from quorate.model.units import MIB

NODES = 3


def compilations(network: Network, module: bytes) -> list[str]:
    """The providers that began to compile `module`, once for each time."""
    line = f"compiling program {blob_digest(module).hex()[:8]}"
    return [name for name in network.providers for _ in range(network.log(name).count(line))]


@pytest.mark.slow
def test_the_largest_program_is_compiled_once_for_all_and_kept_over_a_restart(
    network: Network, client: Quorate
) -> None:
    module = answering(7, 128 * MIB)
    draft = Job.builder().wasm(module).replication(3).build()
    assert draft.without_slot_wait().timeouts.transfer_ms > 900_000
    assert client.wait(client.submit(draft), 100).decrypt() == b"\7\0\0\0"
    (compiler,) = compilations(network, module)
    network.kill(compiler)
    network.respawn(compiler)
    network.await_standing()
    assert client.wait(client.submit(draft), 100).decrypt() == b"\7\0\0\0"
    assert compilations(network, module) == [compiler]


@pytest.mark.slow
def test_compiling_is_outside_the_run_clock_and_ends_with_a_cancel(network: Network, client: Quorate) -> None:
    module = slow_to_compile()
    before = {pid for name in network.providers for pid in network.workers(name)}
    job = client.submit(Job.builder().wasm(module).replication(3).limits(ResourceLimits(run_ms=100)).build())
    (name,) = until(lambda: compilations(network, module), 30)
    (pid,) = until(lambda: set(network.workers(name)) - before, 30)
    # A provider waits for its child's exec. To halt the child before that would halt the provider too.
    until(lambda: b"compiler_process" in Path(f"/proc/{pid}/cmdline").read_bytes(), 30)
    os.kill(pid, signal.SIGSTOP)  # so that waiting costs no processor time
    time.sleep(SILENCE_MS / 1000 + 1)
    assert not is_gone(pid)
    view = client.cancel(job)
    assert (view.state, view.round) == ("cancelled", 1)
    assert is_gone(pid)
