"""Data sets on a network of real processes: sent once, and as secret as the script, its arguments and its files."""

from __future__ import annotations

import contextlib
import csv
import json
import secrets
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from tests.support.commands import is_refused, quorate
from tests.support.networks.network import Network, running
from tests.support.programs.data_sets import PEEK, noise, peek
from tests.support.programs.runtimes import SHELF, needs_runtime, runtimes_visible
from tests.support.repository import ROOT

from quorate import Quorate
from quorate.client.draft import Draft
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.local.local_run import run_here
from quorate.client.results.result import Result
from quorate.crypto.digests import value_digest
from quorate.model.job_parts.dataset import CHUNK_BYTES
from quorate.node.deployment.configs import Switches
from quorate.receipt.verify import check

pytestmark = pytest.mark.slow

TELLS_ALL = """
import os, pathlib, sys
files = [f"{{path}} {{path.read_text()}}" for path in pathlib.Path().rglob("*.txt")]
said = " ".join(["{script}", *sys.argv, input(), os.environ["WORD"], *files])
print(said)
print(said, file=sys.stderr)
pathlib.Path("{new_file}").write_text(said)
"""
IN_INPUT = ("script", "script_name", "argument", "stdin", "variable", "file", "file_name", "new_file")
IN_DATA = ("data", "data_file_name", "data_name")


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with runtimes_visible(), running(3, switches=Switches(wire_log=True)) as started:
        yield started


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def drafted(client: Quorate, **asked: Any) -> Draft:
    return client.fit(builder_of(RunRequest(**asked)).build())[0]


def ran(client: Quorate, draft: Draft) -> Result:
    return client.wait(client.submit(draft), 120)


def planted(client: Quorate, *, public: bool) -> dict[str, str]:
    """Runs a script that repeats a random word from each place. Returns the words by their places."""
    words = {place: "w" + secrets.token_hex(8) for place in (IN_INPUT if public else IN_INPUT + IN_DATA)}
    script, file, data = Path(words["script_name"] + ".py"), Path(words["file_name"] + ".txt"), []
    script.write_text(TELLS_ALL.format_map(words))
    file.write_text(words["file"])
    if not public:
        Path(words["data_name"]).mkdir()
        Path(words["data_name"], words["data_file_name"] + ".txt").write_text(words["data"])
        data.append(client.data(client.add_data(words["data_name"]).name))
    given = {"arguments": [words["argument"]], "inputs": [words["stdin"].encode()], "files": [file], "data": data}
    given["needed"] = "skip"  # it reads every text file, and those of the other run lie here too
    variables = {"WORD": words["variable"]}
    draft = drafted(client, program=script, runtime="python-small", environment=variables, public=public, **given)
    result = ran(client, draft)
    assert all(word in f"{result.decrypt()} {list(result.files())}" for word in words.values())
    return words


def test_planted_words_are_neither_in_the_traffic_nor_on_other_disks(network: Network, client: Quorate) -> None:
    needs_runtime("python-small")
    private, public = planted(client, public=False), planted(client, public=True)
    sought = [word.encode() for word in (*private.values(), *public.values())]
    sought.append(client.data(private["data_name"]).key)
    on_wire, on_disk = set(), set()
    for path in network.files_but_of_client():
        with contextlib.suppress(OSError):  # it was there a moment ago
            if not is_runtime(path):
                content = bytes(path) + path.read_bytes()
                (on_wire if path.resolve().name == "wire.log" else on_disk).update(w for w in sought if w in content)
    assert on_wire == {word.encode() for word in public.values()}
    assert set() < on_disk <= on_wire, "the pages of a store may cut a public word"


def is_runtime(path: Path) -> bool:
    """Providers hold these large files open, but only to read them."""
    return path.resolve().is_relative_to(SHELF.folder.resolve())


def test_a_second_job_sends_under_one_percent(network: Network, client: Quorate) -> None:
    content = noise(8 * CHUNK_BYTES + 5)
    Path("large.bin").write_bytes(content)
    Path("peek.wat").write_text(PEEK)
    added = json.loads(quorate(network.home, "data", "add", "large.bin", "--name", "big", "--json").stdout)
    Path("large.bin").unlink()
    draft = drafted(
        client, program="peek.wat", data=[client.data("big")], inputs=[peek("large.bin", CHUNK_BYTES - 3, 9)]
    )
    right = content[CHUNK_BYTES - 3 : CHUNK_BYTES + 6]

    def sent_so_far() -> int:
        return sum(path.stat().st_size for path in network.home.glob("*/wire.log"))

    def sent_for_a_job() -> int:
        before = sent_so_far()
        assert ran(client, draft).decrypt() == right
        return sent_so_far() - before

    first, second = sent_for_a_job(), sent_for_a_job()
    assert first > 3 * len(content) > 100 * second

    report = check(client.receipt(client.list(1)[0].job), network=value_digest(network.genesis))
    assert report.outcome == "valid"
    assert any(f"{added['digest'][:16]} ({len(content)} bytes)" in line for line in report.trust)
    assert run_here(draft, str(network.home)).elements[0].output == right

    kept = network.home / "provider-1" / "data" / added["digest"]
    (kept / "1").write_bytes((kept / "2").read_bytes())
    assert sent_for_a_job() > CHUNK_BYTES, "a swapped chunk is fetched again while the guest waits"

    client.remove_data("big")
    assert not (network.home / "node" / "data" / added["digest"]).exists()
    is_refused(quorate(network.home, "data", "remove", "big"), "UnknownData", "no data set is called big")


def test_pandas_reads_a_data_set_in_parts(client: Quorate) -> None:
    needs_runtime("python")
    script = ROOT / "examples" / "everyday" / "month.py"
    subprocess.run([sys.executable, script, "make", "6"], check=True)
    with open("trips.csv") as file:
        fares = [float(row[5]) for row in csv.reader(file) if (row[0], row[2]) == ("3", "airport")]
    data = client.data(client.add_data("trips.csv").name)
    table = ran(client, drafted(client, program=script, arguments=["3"], data=[data])).decrypt().decode()
    zone, trips, _, fare = table.splitlines()[1].split()
    assert (zone, int(trips), fare) == ("airport", len(fares), f"{sum(fares):.2f}")
