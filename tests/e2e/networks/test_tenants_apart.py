"""Two tenants join over TLS, and their jobs meet at one real provider."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.networks.network import Network, running
from tests.support.programs.runtimes import runtimes_visible
from tests.support.transport.api_certificates import api_certificate

import quorate
from quorate import Job, errors
from quorate.access.invitations import read_line
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.teams.tenant_join import join_tenant
from quorate.home.config import TcpListener
from quorate.node.deployment.configs import Switches

pytestmark = pytest.mark.slow
LOOK = """
import builtins, json, os, sys, tempfile
if "SECRET" in os.environ:
    builtins.left = os.environ["LEFT"] = os.environ["SECRET"]
    open("left.txt", "w").write(left)
    os.write(tempfile.mkstemp()[0], left.encode())
print(json.dumps({
    "files": sorted(os.listdir()), "temporary": sorted(os.listdir(tempfile.gettempdir())),
    "next name": tempfile.mkstemp()[1], "environment": dict(os.environ), "memory": getattr(builtins, "left", None),
}))
"""
SHOWS_MEMORY = """(module (memory (export "memory") 1)
  (func (export "alloc") (param i32) (result i32) (i32.const 0))
  (func (export "run") (param i32 i32) (result i64) (i64.const 4096)))"""


@pytest.fixture(scope="module")
def network(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    door = TcpListener("localhost:0", *api_certificate(tmp_path_factory.mktemp("door")))
    with runtimes_visible("python-small"), running(1, switches=Switches(door=door)) as started:
        yield started


def invitation(network: Network, tenant: str) -> str:
    access = network.client().access
    return access.invite(access.add_tenant(tenant).name, "submitter").invitation


def test_a_provider_keeps_two_requesters_apart(network: Network, tmp_path: Path) -> None:
    for name in ("research", "clinic"):
        asyncio.run(join_tenant(invitation(network, name), tmp_path / name))
    (tmp_path / "look.py").write_text(LOOK)

    def look(client: quorate.Quorate, **environment: str) -> dict[str, object]:
        request = RunRequest(
            program=tmp_path / "look.py", environment=environment, runtime="python-small", needed="skip"
        )
        return dict(json.loads(client.run(client.fit(builder_of(request).proof("trust").build()).draft).decrypt()))

    def memory(client: quorate.Quorate, given: bytes) -> bytes:
        job = Job.builder().wasm(SHOWS_MEMORY).private_input(given).with_ownership_proof().proof("trust")
        return client.run(job.build()).decrypt()

    with quorate.connect(tmp_path / "research") as ann, quorate.connect(tmp_path / "clinic") as ben:
        untouched = look(ben)
        before = set(network.workers("provider-1"))
        hers = look(ann, SECRET="diagnosis")
        assert set(network.workers("provider-1")) - before, "Ann's job ran in Ben's worker"
        for _ in network.workers("provider-1"):
            his = look(ben)
            assert [place for place in hers if hers[place] == his[place]] == []
            assert his | {"next name": ""} == untouched | {"next name": ""}
        assert memory(ann, b"diagnosis" * 100).startswith(b"diagnosis" * 100)
        assert {memory(ben, b"\0") for _ in network.workers("provider-1")} == {bytes(4096)}
        with pytest.raises(errors.UnknownJob):
            ben.result(ann.list()[0].job)


def test_a_join_tells_its_secret_only_to_the_door_that_has_invited(network: Network, tmp_path: Path) -> None:
    line, home = read_line(invitation(network, "careful")), tmp_path / "home"
    for text, folder, error in (
        (line.text[:-1], home, errors.InvalidField),
        (replace(line, url="http://192.0.2.1:7070").text, home, errors.InvalidField),
        (replace(line, authority=Path(api_certificate(tmp_path)[0]).read_text()).text, home, errors.WrongNetwork),
        (replace(line, network=bytes(32)).text, home, errors.WrongNetwork),
        (replace(line, node=bytes(32)).text, home, errors.WrongNetwork),
        (line.text, network.home, errors.AlreadyJoined),
    ):
        with pytest.raises(error):
            asyncio.run(join_tenant(text, folder))
    assert asyncio.run(join_tenant(line.text, home)).tenant == "careful"
    with pytest.raises(errors.AlreadyJoined):
        asyncio.run(join_tenant(replace(line, url="https://localhost:1").text, home))
