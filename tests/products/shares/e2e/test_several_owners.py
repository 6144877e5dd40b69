"""Two clinics at real providers. The second has a home of its own, with keys and the genesis, and no node."""

from __future__ import annotations

import contextlib
import csv
import json
import runpy
import shutil
import struct
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from tests.support.capture import read_wire_log
from tests.support.dashboards import dashboard
from tests.support.network import Network
from tests.support.repository import ROOT

from quorate.cli.main import main
from quorate.client.pseudonyms import new_pseudonym

pytestmark = pytest.mark.slow

np = pytest.importorskip("numpy", reason="needs the extra shares")

NODES, WIRE_LOG = 3, True
Ask = Callable[..., Any]


@pytest.fixture
def ask(network: Network, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Ask:
    monkeypatch.chdir(shutil.copytree(ROOT / "examples" / "owners", tmp_path / "work"))

    def asked(command: str, home: Path = network.home, code: int = 0) -> Any:
        monkeypatch.setenv("QUORATE_HOME", str(home))
        found, (out, err) = main(command.split()), capsys.readouterr()
        assert found == code, err
        return json.loads(out) if "--json" in command else " ".join((err + out).split())

    return asked


def far_away(network: Network, name: str, home: Path) -> str:
    """Moves new keys to another home, and returns their id."""
    did = new_pseudonym(name, network.home).did
    home.mkdir()
    shutil.move(network.home / "client" / "as" / name, home / "client")
    shutil.copy(network.home / "network.cbor", home)
    return did


def rows_of(name: str) -> list[dict[str, str]]:
    return sorted(csv.DictReader(Path(name).read_text().splitlines()), key=lambda row: row["patient"])


def forms_of(rows: list[dict[str, str]], column: str, factor: int) -> list[bytes]:
    """How a run of rows could look if it were not shared."""
    numbers = [round(float(row[column]) * factor) for row in rows[:8]]
    floats = [float(row[column]) for row in rows[:8]]
    packed = [struct.pack(f"{order}8{size}", *numbers) for order in "<>" for size in "Bhiq"]
    return [*packed, struct.pack("<8d", *floats), *(row["patient"].encode() for row in rows[:20])]


def test_two_clinics_regress_and_no_wire_or_file_has_their_rows(ask: Ask, network: Network, tmp_path: Path) -> None:
    there = tmp_path / "b"
    ask(f"shares propose study.py --with clinic-b={far_away(network, 'b', there)}")
    Path("study.py").write_text("raise SystemExit('an owner has run the study')")
    assert "--agree" in ask("shares join study.proposal labs.csv", there, 37)
    assert "not the one that you agreed to" in ask("shares join study.proposal labs.csv --agree 00", there, 218)
    assert "has no column hba1c" in ask("shares join study.proposal patients.csv --yes", there, 123)
    assert "COULD THEN READ 122 BITS" in ask("shares join study.proposal labs.csv --yes --wait 0", there)
    assert "Only the proposer (clinic-a" in ask("shares gather study.proposal --quote")
    assert "clinic-b" in ask("shares gather study.proposal patients.csv --wait 0", code=216)
    job = ask("shares join study.proposal --json", there)["job"]
    ask("shares withdraw study.proposal", there, 217)
    found = ask("shares gather study.proposal --json")
    patients, labs = rows_of("patients.csv"), rows_of("labs.csv")
    x = [[1, float(row["age"]), float(row["bmi"])] for row in patients]
    plain = np.linalg.lstsq(x, [float(row["hba1c"]) for row in labs])[0]
    assert (found["job"], list(found["value"].values())) == (job, pytest.approx(list(plain), rel=1e-9))
    assert ask("result --json")["value"] == found["value"]
    ask("receipt")
    assert "signed the proposal and gave its keys" in ask("verify receipt.json", there)
    with dashboard(network.home) as site:
        page = site.read(f"/jobs/{job}", "sees")
    assert "Each other owner reads it only its own sealed" in page
    assert "Only the proposer (clinic-a" in page
    assert "Owner clinic-b (key" in page

    heaps = [frame for path in network.home.glob("*/wire.log") for frame in read_wire_log(path)]
    for path in (
        *network.files_but_of_client(),
        *(network.home / "client").rglob("*"),
        *Path("study.proposal").iterdir(),
    ):
        with contextlib.suppress(OSError):  # folders, and files that have just gone
            heaps.append(path.read_bytes())
    everything = b"".join(heaps)
    assert everything.count(Path("study.proposal/clinic-b.joined").read_bytes()[-64:]) > 2, "the search sees the parts"
    assert [form for form in forms_of(labs, "hba1c", 10) + forms_of(patients, "age", 1) if form in everything] == []
    assert not any(b"hba1c" in path.read_bytes() for path in network.home.glob("*/wire.log"))


def test_the_python_calls_average_three_vectors(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_HOME", str(network.home))
    example = runpy.run_path(str(ROOT / "examples/owners/federated.py"))
    for site in example["SITES"]:
        new_pseudonym(site)
    assert list(example["average_on_shares"]([[1, -2], [2, 0.5], [6, 0]])) == [3, -0.5]
