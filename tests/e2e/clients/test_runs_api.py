"""Scripts through `quorate api`, on a network that is too small for the default check."""

import json
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import httpx2
import pytest
from starlette.responses import Response
from tests.support.commands import quorate
from tests.support.fakes.download_server import serving
from tests.support.networks.network import Network, running
from tests.support.programs import guests
from tests.support.programs.runtimes import runtimes_visible

from quorate import aconnect
from quorate.api.runs_description import ROUTES, RUNS
from quorate.client.runs_api import RunsApi

pytestmark = pytest.mark.slow
RIVERS = b"""
import os, sys, lib.units
os.path.exists("matplotlibrc")
print(sys.argv, os.environ["UNIT"], input(), lib.units.KM, os.path.exists("extra.ini"))
open("maps/r\\xe9sum\\xe9 #1", "wb").write(open("maps/rivers.bin", "rb").read()[::-1])
"""


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with runtimes_visible("python-small"), running(2) as started:
        yield started


@pytest.fixture
async def http(network: Network) -> AsyncIterator[httpx2.AsyncClient]:
    async with await aconnect(network.home) as client:
        transport = httpx2.ASGITransport(RunsApi(client, "key", Response()))
        headers = {"Authorization": "Bearer key"}
        async with httpx2.AsyncClient(transport=transport, base_url="http://127.0.0.1", headers=headers) as made:
            yield made


def form(source: bytes, *files: tuple[str, bytes], **fields: Any) -> dict[str, Any]:
    uploads = [("program", ("main.py", source)), *(("file", file) for file in files)]
    return {"files": uploads, "data": {"runtime": "python-small", "proof": "trust", **fields}}


async def test_too_few_operators_stop_a_run_and_the_fix_works(http: httpx2.AsyncClient) -> None:
    sent = form(b"print(7)")
    del sent["data"]["proof"]
    refused = (await http.post(RUNS, **sent)).json()
    assert refused["title"] == "CohortTooLarge"
    assert all(fix in refused["fix"] for fix in ("replication=2", "proof='trust'"))
    sent["data"] |= {"replication": "2", "operators": "operator-1,operator-2", "allow": "thin-pool"}
    started = (await http.post(RUNS, **sent)).json()
    result = (await http.get(started["url"])).json()
    assert (started["proof"], started["replicas"]) == ("confirm", 2)
    assert (result["output"], result["voted"], result["vote"]) == ("7\n", True, "2 of 2 agree")


async def test_a_script_runs_once_with_its_files_and_says_that_it_had_no_vote(
    http: httpx2.AsyncClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    files = ("lib/units.py", b"KM = 1000"), ("maps/rivers.bin", b"\xff\0"), ("requirements.txt", b"")
    sent = form(RIVERS, *files, arguments="-n 'a b'", env="UNIT=a=b", input="Elbe")
    started, again = [(await http.post(RUNS, **sent, headers={"Idempotency-Key": "k"})).json() for _ in range(2)]
    assert started["job"] == again["job"]
    assert "requirements.txt chooses no" in str(started["warnings"])
    rejected = (await http.get(started["url"])).json()
    assert (rejected["ok"], rejected["output"], rejected["files"]) == (False, None, [])
    assert all(words in rejected["error"] for words in ("looked for extra.ini,", "?skip-missing=yes"))
    for part in ("/output", "/files/other"):
        assert (await http.get(started["url"] + part)).json()["title"] == "UnsentFiles"
    result = (await http.get(started["url"] + "?skip-missing=yes")).json()
    assert (result["output"], result["voted"]) == ("['main.py', '-n', 'a b'] a=b Elbe 1000 False\n", False)
    assert [(await http.get(file["url"])).content for file in result["files"]] == [b"\0\xff"]
    assert (await http.get(started["url"] + "/files/other?skip-missing=yes")).status_code == 404


async def test_skipping_files_does_not_accept_an_attempt_to_reach_the_network(http: httpx2.AsyncClient) -> None:
    with serving() as server:
        source = f"import urllib.request\ntry: urllib.request.urlopen('{server.url}/a')\nexcept Exception: print(0)"
        url = (await http.post(RUNS, **form(source.encode()))).json()["url"]
        assert "?allow=no-network" in (await http.get(url + "?skip-missing=yes")).json()["error"]
    assert (await http.get(url + "?allow=no-network")).json()["output"] == "0\n"
    assert (await http.get(url + "?allow=all")).json()["title"] == "InvalidField"


async def test_uploaded_written_and_temporary_files_are_not_lacked(http: httpx2.AsyncClient) -> None:
    source = b"""
import glob, os, tempfile
with tempfile.TemporaryDirectory() as folder, tempfile.NamedTemporaryFile(suffix=".csv"):
    open(folder + "/part", "a").close()
os.makedirs("out", exist_ok=True)
open("out/sum.txt", "w").close()
print(glob.glob("data/**/*.csv", recursive=True), len(list(os.walk("data"))), os.listdir("out"))
"""
    url = (await http.post(RUNS, **form(source, ("data/2026/may/a.csv", b"1")))).json()["url"]
    result = (await http.get(url)).json()
    assert (result["error"], result["output"]) == ("", "['data/2026/may/a.csv'] 3 ['sum.txt']\n")


async def test_a_copy_that_lacks_a_file_is_rejected_unless_that_is_accepted(
    http: httpx2.AsyncClient, network: Network
) -> None:
    sent = form(b"import os, sys\nprint(os.path.exists(sys.argv[1]))", arguments="june.csv", **{"skip-missing": "yes"})
    original = (await http.get((await http.post(RUNS, **sent)).json()["url"])).json()
    assert (original["ok"], original["output"]) == (True, "False\n")
    copy = ("team", "copy", original["job"], "--arguments", "may.csv")
    rejected = quorate(network.home, *copy)
    assert (rejected.returncode, "looked for may.csv" in rejected.stderr) == (192, True)
    *accept, option = rejected.stderr.rpartition("quorate ")[2].split()
    assert quorate(network.home, *accept).returncode == 192
    assert quorate(network.home, *accept, option).stdout == "False\n"
    accepted = json.loads(quorate(network.home, *copy, option, "--json").stdout)
    assert (accepted["lacked"], quorate(network.home, "result", accepted["job"]).stdout) == (["may.csv"], "False\n")


async def test_a_failed_script_with_a_pool_gives_its_error_and_no_bare_output(http: httpx2.AsyncClient) -> None:
    source = b"import multiprocessing\nprint(multiprocessing.Pool(2).map(abs, [-4]))\n{}['depth']"
    url = (await http.post(RUNS, **form(source))).json()["url"]
    result = (await http.get(url)).json()
    assert (result["ok"], result["exit_code"], result["output"]) == (False, 1, "[4]\n")
    assert "KeyError: 'depth'" in result["error"]
    assert (await http.get(url + "/output")).json()["title"] == "JobFailed"


async def test_a_long_job_is_polled_and_cancelled(http: httpx2.AsyncClient) -> None:
    url = (await http.post(RUNS, **form(b"while True: pass"))).json()["url"]
    assert (await http.get(url + "?wait=0")).status_code == 202
    assert (await http.post(url + "/cancel")).json()["state"] == "cancelled"


async def test_nothing_that_is_sent_is_dropped(http: httpx2.AsyncClient) -> None:
    whole = http.build_request("POST", RUNS, **form(b"1", ("rivers.csv", b"Elbe")))
    for field, sent in (
        ("proof", form(b"1", proof="quorum")),
        ("replicas", form(b"1", replicas="3")),
        ("seed", form(b"1", seed=["1", "2"])),
        ("env", form(b"1", env="HOME")),
        ("skip-missing", form(b"1", **{"skip-missing": "no"})),
        ("file", form(b"1", file="rivers.csv")),
        ("file", form(b"1", ("a/../../b", b""))),
        ("file", form(b"1", ("a", b""), ("a/b", b""))),
        ("main.py", form(b"from . import units", ("units.py", b""))),
        ("program", {"files": {"program": ("main.rs", b"fn main() {}")}}),
        ("fuel", form(b"1") | {"params": {"fuel": "5"}}),
        ("budget", form(b"1", budget="")),
        ("body", form(b"1", input=b"Sa\xf4ne")),
        ("body", {"content": whole.read()[:-20], "headers": {"Content-Type": whole.headers["Content-Type"]}}),
        ("program", form(b"from mhr import export\n@export\ndef one() -> int:\n    return 1", arguments="one")),
        ("body", {"json": {"program": "1"}}),
    ):
        answer = await http.post(RUNS, **sent)
        assert (answer.status_code, answer.json()["field"]) == (422, field), answer.text


async def test_each_route_needs_the_key_and_opens_only_uploads(http: httpx2.AsyncClient, network: Network) -> None:
    async with await aconnect(network.home) as client:
        job = await client.submit(guests.spin(1).build())
    for route in ROUTES.values():
        path = route.path.format(job=job, path="a")
        assert (await http.request(route.method, path, headers={"Authorization": "Bearer other"})).status_code == 401
        if path != RUNS:
            assert (await http.request(route.method, path)).json()[
                "detail"
            ] == "this job is not a script that was uploaded through a form"
