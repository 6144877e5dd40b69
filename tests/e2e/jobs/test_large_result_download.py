"""Real providers vote on a result above 64 MiB, and every way of reading it gets the large file."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Iterator
from pathlib import Path

import httpx2
import pytest
from starlette.responses import Response
from tests.support.commands import quorate
from tests.support.networks.network import Network, running
from tests.support.programs.native import native_visible

from quorate import aconnect
from quorate.api.runs_description import RUNS
from quorate.client.runs_api import RunsApi
from quorate.dashboard.results import files_of
from quorate.model.units import MIB

pytestmark = pytest.mark.slow

SIZE_BYTES = 65 * MIB
SCRIPT = b"""
import hashlib
content = b"".join(hashlib.sha256(b"%d" % number).digest() * 32768 for number in range(65))
open("large.bin", "wb").write(content)
open("small.txt", "w").write(hashlib.sha256(content).hexdigest())
with open("/tmp/temporary", "wb") as file:  # in memory, the files would now exceed the limit
    file.write(content)
    file.write(content)
"""


@pytest.fixture
def network() -> Iterator[Network]:
    with native_visible(), running(2, forks=False) as started:
        yield started


async def test_http_python_and_the_command_all_get_the_large_file(network: Network, tmp_path: Path) -> None:
    async with await aconnect(network.home) as client:
        transport = httpx2.ASGITransport(RunsApi(client, "key", Response()))
        headers = {"Authorization": "Bearer key"}
        async with httpx2.AsyncClient(transport=transport, base_url="http://127.0.0.1", headers=headers) as http:
            fields = {"runtime": "native", "replication": "2", "proof": "quorum", "memory-mib": "200"}
            job = (await http.post(RUNS, files=[("program", ("main.py", SCRIPT))], data=fields)).json()["job"]
            result = await client.wait(job)
            large, small = (await http.get(f"{RUNS}/{job}")).json()["files"]
            expected = (await http.get(small["url"])).text
            assert hashlib.sha256((await http.get(large["url"])).content).hexdigest() == expected
        assert (await client.status(job)).agreed == 2
    assert list(files_of(result)) == list(result.files()) == ["large.bin", "small.txt"]
    # The client is closed by now.
    assert hashlib.sha256(result.files()["large.bin"]).hexdigest() == expected
    assert [path.stat().st_size for path in result.save(tmp_path / "python")] == [SIZE_BYTES, len(expected)]
    done = await asyncio.to_thread(quorate, network.home, "result", job, "--out", str(tmp_path / "command"))
    assert done.returncode == 0, done.stderr
    assert hashlib.sha256((tmp_path / "command" / "large.bin").read_bytes()).hexdigest() == expected
    assert not list(network.home.glob("provider-*/results/*"))
