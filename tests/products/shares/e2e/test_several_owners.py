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
from tests.support.networks.dashboards import dashboard
from tests.support.networks.network import Network
from tests.support.programs.native import native_visible
from tests.support.repository import ROOT
from tests.support.transport.capture import read_wire_log

from quorate.api.error_codes import exit_code
from quorate.cli.main import main
from quorate.client.pseudonyms import new_pseudonym
from quorate.errors import BadProposal, InvalidField, OwnerRange, OwnerShape, RevealingPlan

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
    joined = ask("shares join study.proposal --json", there)
    job = joined["job"]
    assert f"At most {joined['opened_bits']} bits" in joined["reading"]["opens"]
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


def hold_at_sites(ask: Ask, homes: dict[str, Path], checker: Path, analyst: Path) -> dict[str, str]:
    """Runs one request at all sites, and returns the command that releases its sums at each. North has two checkers."""
    checkers = [ask("key signer --json", home)["did"] for home in (homes["north"], checker)]
    for site, home in homes.items():
        rule = f"checkers = {json.dumps(checkers)}\nthreshold = 2\n" if site == "north" else ""
        Path(site, "visits.toml").write_text(rule + Path("visits.toml").read_text())
        ask(f"data publish {site}/visits.toml --out {site}-mock", home)
    with native_visible():
        ask("request new north-mock south-mock west-mock regression.py --purpose fit --out request.zip", analyst)
        held = {site: ask("request run request.zip --yes --json", home)["id"] for site, home in homes.items()}
    return {site: f"request release {run} sums.csv --wait 0 --into" for site, run in held.items()}


def test_a_request_to_three_sites_gives_the_pooled_regression(
    ask: Ask, network: Network, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """This tests `request release --into`. It is in this file to share its network."""
    shutil.copytree(ROOT / "examples" / "requests", ".", dirs_exist_ok=True, ignore=shutil.ignore_patterns("study.py"))
    homes = {site: tmp_path / site for site in ("north", "south", "west")}
    ids = {site: far_away(network, site, home) for site, home in homes.items()}
    owners = [f"{site}={did}" for site, did in ids.items()]
    north, checker = homes["north"], tmp_path / "checker"
    release = hold_at_sites(ask, homes, checker, network.home)
    average = f"shares propose average --with {','.join(owners)} --size 12"
    exact = "--range 0,10000000 --places 2"
    extra = new_pseudonym("extra", network.home).did
    for number, (proposal, error, words) in enumerate(
        [
            (f"shares propose study.py --with clinic-b={ids['north']}", RevealingPlan, "more than"),
            (f"{average} {exact} --with extra={extra}", RevealingPlan, "lists 4 owners"),
            (f"{average} --clip 1", BadProposal, "scale your numbers down"),
            (f"{average} --range 0,10000000 --places 9", BadProposal, "15 digits"),
            (f"{average} --range 0,1000 --places 2", OwnerRange, "outside the proposed range"),
            (f"{average} --range 0,10000000 --places 1", OwnerRange, "more decimal places"),
            (f"{average}0 {exact}", OwnerShape, "has 12 numbers"),
        ]
    ):
        agreed = ask(f"{proposal} --out bad{number} --json")["proposal"]
        assert words in ask(f"{release['north']} bad{number} --agree {agreed}", north, exit_code(error("")))
    assert list(Path().glob("INTERNAL-*")) == []

    agreed = ask(f"{average} {exact} --out sum --json")["proposal"]
    shown = ask(f"{release['north']} sum", north, 37)
    assert all(words in shown for words in ("south (key", "west (key", "Only the proposer", f"--agree {agreed}"))
    assert "not the one that you agreed to" in ask(f"{release['north']} sum --agree 00", north, 218)
    commands = {site: f"{command} sum --agree {agreed} --json" for site, command in release.items()}
    internal = ask(commands["north"], north)["path"]
    assert ask("request list --json", north)["entries"] == []
    assert [path.name for path in Path("sum").iterdir()] == ["proposal"], "one signature of two shares nothing"
    shown = ask(f"request release {internal}", checker, 37)
    assert all(words in shown for words in (agreed, "south (key", "west (key"))
    ask(f"request release {internal} --digest {shown.split()[-1]}", checker)
    assert "has no answer" in ask(f"request release {internal}", north, exit_code(InvalidField("")))

    with monkeypatch.context() as patch:  # as if killed between the entry and the shares
        patch.setattr("quorate.products.shares.client.owners.secure_sum.ExactAverage.contribute", lambda *_: None)
        assert ask(commands["north"], north)["recorded"]
    for site, home in homes.items():
        ask(commands[site], home)
    joined = Path("sum/north.joined").read_bytes()
    ask("shares gather sum --wait 0", code=216)
    jobs = {ask(commands[site], home)["job"] for site, home in homes.items()}
    assert jobs == {ask("shares gather sum --out mean.npy --json")["job"]}
    assert Path("sum/north.joined").read_bytes() == joined
    second = ask(f"{average} {exact} --out second --json")["proposal"]
    assert "already contributed" in ask(
        f"{release['west']} second --agree {second}", homes["west"], exit_code(RevealingPlan(""))
    )
    for home in homes.values():
        (entry,) = ask("request list --json", home)["entries"]
        assert entry["into"].startswith(f"proposal {agreed}: did:quorate:")
    assert {path.name for path in Path().glob("*.zip")} == {"request.zip", internal}, "no answer is written"

    rows = np.vstack([np.loadtxt(f"{site}/visits.csv", delimiter=",", skiprows=1, usecols=(1, 2, 3)) for site in homes])
    pooled = np.linalg.lstsq(np.column_stack([np.ones(len(rows)), rows[:, :2]]), rows[:, 2])[0]
    assert list(runpy.run_path("solve.py")["coefficients"]) == pytest.approx(list(pooled), rel=1e-9)
