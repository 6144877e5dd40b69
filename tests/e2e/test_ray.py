"""Guests on a real Ray cluster of one machine."""

from __future__ import annotations

import dataclasses
import secrets
import subprocess
import sys
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.commands import quorate
from tests.support.guests import REVERSE, private
from tests.support.network import until
from tests.support.repository import ROOT
from tests.support.sites import COMMAND_S, answer, homes, unused_address

from quorate import connect
from quorate.client.drafting.defaults import TRUST
from quorate.errors import ContradictoryOptions, MissingExtra, WorldError
from quorate.model.offer import ON_RAY, RAY_WEAKENS
from quorate.node.config import load_config
from quorate.node.deployment import control
from quorate.node.deployment.configs import first_config, save_config
from quorate.node.deployment.external_services import Extras
from quorate.node.wiring import build

pytestmark = pytest.mark.slow

HEAD = """
import os, pathlib, sys, ray
# Without this file in its home, Ray asks the metadata servers of clouds where it runs.
os.environ["HOME"] = sys.argv[1]
pathlib.Path(sys.argv[1], "ray_bootstrap_config.yaml").write_text("{}")
found = ray.init("local", num_cpus=2, num_gpus=0, include_dashboard=False, object_store_memory=80 << 20,
                 _memory=16 << 30, _temp_dir=sys.argv[1], log_to_driver=False,
                 _node_ip_address="127.0.0.1", dashboard_host="127.0.0.1")
pathlib.Path(sys.argv[1], "address").write_text(found.address_info["gcs_address"])
sys.stdin.read()
"""
SETTINGS = {
    "RAY_USAGE_STATS_ENABLED": "0",
    "RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0",  # also on Linux, this keeps Ray on loopback
    "RAY_AUTH_MODE": "token",
    "RAY_AUTH_TOKEN": secrets.token_hex(32),
    # A busy machine must not look like a broken one.
    "RAY_memory_monitor_refresh_ms": "0",
    "RAY_health_check_failure_threshold": "100",
    "RAY_raylet_start_wait_time_s": "240",
    "RAY_worker_register_timeout_seconds": "240",
    "RAY_agent_register_timeout_ms": "240000",
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[str]:
    if find_spec("ray") is None:
        pytest.skip("ray is not installed: sh scripts/setup guests")
    with homes() as folder, pytest.MonkeyPatch.context() as patch:
        for name, value in SETTINGS.items():
            patch.setenv(name, value)
        address = folder / "address"
        address.touch()
        for _ in range(3):  # some limits of Ray's own start cannot be raised
            with subprocess.Popen([sys.executable, "-c", HEAD, folder], stdin=subprocess.PIPE) as head:
                until(lambda: address.read_text() or head.poll() is not None, 2 * COMMAND_S, 0.2)
                if address.read_text():
                    yield address.read_text()
                    return
        pytest.fail("Ray did not start")


def test_guests_are_jailed_can_be_cancelled_and_fail_with_their_actor(cluster: str) -> None:
    subprocess.run([sys.executable, "-m", "tests.support.ray_story", cluster], cwd=ROOT, check=True, timeout=600)


def test_a_job_runs_there_and_everybody_is_told_what_that_weakens(cluster: str) -> None:
    with pytest.raises(WorldError, match="nobody answers"):
        Extras(ray=unused_address()).check("provider")
    with homes() as sites:
        a, b, draft = sites / "a", sites / "b", dataclasses.replace(private(REVERSE, b"abc"), proof=TRUST)
        line = answer(a, "network", "create", "--listen", unused_address())["invitation"]
        answer(b, "node", "join", line, "--ray", cluster, "--no-start")
        save_config(replace(load_config(b / "node/config.json"), slots=1))
        started = quorate(b, "node", "start", timeout_s=COMMAND_S)
        assert started.returncode == 0 or "in time" in started.stderr, started.stderr
        until(lambda: (view := control.node_view(b)) and ON_RAY in view.capabilities, COMMAND_S, 0.2)
        until(lambda: (view := control.node_view(a)) and view.offers and view.peers >= 2, COMMAND_S, 0.2)
        assert RAY_WEAKENS in quorate(b, "node", "status", timeout_s=COMMAND_S).stdout
        with connect(a) as client:
            assert RAY_WEAKENS in str(client.quote(draft))
            job = client.submit(draft)
            client.wait_settled(job)
            assert client.result(job).decrypt() == b"cba"
            assert any(RAY_WEAKENS in line for line in client.receipt(job).trust)


def test_refusals(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    address = unused_address()
    with pytest.raises(ContradictoryOptions, match="only a provider"):
        Extras(ray=address).check("requester")
    with pytest.raises(ContradictoryOptions, match="without containers"):
        build(replace(first_config(tmp_path, "node"), roles=("provider",), ray=address, containers=True))
    monkeypatch.setitem(sys.modules, "ray", None)
    with pytest.raises(MissingExtra, match=r"quorate\[ray\]"):
        Extras(ray=address).check("provider")
