"""A real network whose provider has a profile."""

from __future__ import annotations

import tempfile
from pathlib import Path

import pytest
from tests.support.networks.network import running

from quorate import Job
from quorate.client.draft import ResourceLimits
from quorate.errors import AboveCap, ContradictoryOptions, InvalidField, NetworkRunning, RunTimeout
from quorate.home.config import NodeConfig
from quorate.model.units import MIB
from quorate.node.deployment import localnet
from quorate.node.deployment.configs import Switches, configure, first_config, save_config
from quorate.node.deployment.external_services import Extras
from quorate.node.deployment.resource_caps import NodeCaps
from quorate.node.roles.provider.available_memory import within_caps

pytestmark = pytest.mark.slow

SPIN = '(module (func (export "run") (loop (br 0))))'
SMALL = Switches(caps=NodeCaps(("pi-zero-2w",)))


def test_a_profile_caps_node_and_guests_and_is_called_a_profile() -> None:
    with running(1, switches=SMALL) as network:
        client, provider = network.client(), localnet.up(network.home, switches=SMALL).processes[-1]
        spin = Job.builder().wasm(SPIN).public_input(b"").proof("trust")
        job = client.submit(spin.limits(ResourceLimits(run_ms=1_000, fuel=5 * 10**10)).build())
        with pytest.raises(RunTimeout, match=r"CPU share \(cpu_share\).*profile"):
            client.wait(job, 120)
        limits = Path(f"/proc/{provider.pid}/limits").read_text()
        assert f"Max data size {512 * MIB} " in " ".join(limits.split())
        (offer,) = client.quote(spin.build()).offers
        assert offer.memory_bytes_max <= 128 * MIB
        with pytest.raises(NetworkRunning, match="other resource limits"):
            localnet.up(network.home, switches=Switches(caps=NodeCaps(("none",))))


def test_the_guests_of_a_profile_share_its_memory(tmp_path: Path) -> None:
    config = NodeConfig(roles=("provider",), name="p", home=str(tmp_path), listen="", connect=(), slots=4)
    (small,) = NodeCaps(("pi-zero-2w",)).given_to([config])
    assert within_caps(small).guest_memory_bytes_max == 64 * MIB
    assert NodeCaps(("none",)).given_to([small]) == [config]
    assert within_caps(NodeCaps((), 1).given_to([config])[0]).slots == 1


@pytest.mark.parametrize(
    ("caps", "error", "said"),
    [
        (NodeCaps(("pi-9",)), InvalidField, "no profile 'pi-9'.*pi-zero-2w, pi-4, pi-5"),
        (NodeCaps(("pi-4", "pi-5")), InvalidField, "2 profiles were given for 3 providers"),
        (NodeCaps((), 4_000), AboveCap, "4,000 cores is more than this machine has"),
    ],
)
def test_caps_that_cannot_be_kept_are_refused_before_anything_is_made(
    caps: NodeCaps, error: type[Exception], said: str
) -> None:
    with tempfile.TemporaryDirectory() as home:
        with pytest.raises(error, match=said):
            localnet.up(Path(home), 3, switches=Switches(caps=caps))
        assert not (Path(home) / "network.cbor").exists()


def test_a_profile_cannot_hold_guests_on_a_cluster() -> None:
    with pytest.raises(ContradictoryOptions, match="Ray"):
        Extras(ray="127.0.0.1:1", caps=SMALL.caps).check("provider")


def test_a_promise_of_uptime_is_kept_at_the_joining_and_only_by_a_provider(tmp_path: Path) -> None:
    promising = Extras(uptime_per_mille=990)
    assert promising.added_to(first_config(tmp_path, "provider-1")).uptime_per_mille == 990
    with pytest.raises(ContradictoryOptions, match="only a provider"):
        promising.check("requester")
    (tmp_path / "node").mkdir()
    save_config(first_config(tmp_path, "node"))
    with pytest.raises(ContradictoryOptions, match="only a provider"):
        configure(tmp_path, Switches(uptime_per_mille=990))
