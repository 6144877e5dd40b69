"""A provider's process that also takes jobs from users of its own."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest
from tests.support.networks.network import running, until

import quorate
from quorate import Job
from quorate.home.config import load_config
from quorate.node.deployment import control

pytestmark = pytest.mark.slow

ECHO = """(module (memory (export "memory") 1)
  (func (export "alloc") (param i32) (result i32) (i32.const 0))
  (func (export "run") (param i32 i32) (result i64)
    (i64.or (i64.shl (i64.extend_i32_u (local.get 0)) (i64.const 32)) (i64.extend_i32_u (local.get 1)))))"""


def test_a_provider_can_have_jobs_of_its_own(tmp_path: Path) -> None:
    with running(nodes=4) as network:
        folder = network.home / "provider-1"
        network.kill("provider-1")
        config = msgspec.structs.replace(load_config(folder / "config.json"), roles=("provider", "requester"))
        (folder / "config.json").write_bytes(msgspec.json.encode(config))
        network.respawn("provider-1")
        until(lambda: control.overview(folder / "door.sock").get("standing_offers", 0) == 4, 30)
        for name, place in (("node", folder), ("client", network.home / "client")):
            (tmp_path / name).symlink_to(place)
        (tmp_path / "network.cbor").symlink_to(network.home / "network.cbor")
        draft = Job.builder().wasm(ECHO).private_input(b"its own").with_ownership_proof().replication(3).build()
        with quorate.connect(tmp_path) as client:
            job = client.submit(draft)
            assert client.wait(job).decrypt() == b"its own"
            assert "provider-1" not in network.drawn(client.status(job)), "no place in its own job"
        others = network.client()
        assert others.wait(network.submitted_to("provider-1", others, draft)).decrypt() == b"its own"
