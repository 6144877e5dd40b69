"""`quorate verify`: four outcomes with their exit codes, offline, and what it says of files that are no receipts."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from tests.support.job_town import Town
from tests.support.terminal import Cli, cli_for
from tests.support.values import quorum

from quorate.cli.jobs import refutation as verify_refutation
from quorate.model.outcome import Receipt
from quorate.model.serialization.codec import encode
from quorate.receipt.verify import JSON_BYTES_MAX, to_json


@pytest.fixture
def run(capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Cli:
    return cli_for(capfd, monkeypatch, tmp_path / "home")


@pytest.fixture(scope="module")
def town() -> Town:
    return Town(providers=4)


@pytest.fixture(scope="module")
def receipt(town: Town) -> Receipt:
    return town.receipt(town.run(town.job(quorum(3), private=True)))


@pytest.fixture
def path(receipt: Receipt, tmp_path: Path) -> str:
    path = tmp_path / "receipt.json"
    path.write_bytes(to_json(receipt))
    return str(path)


@pytest.mark.slow
def test_with_the_network_id_a_good_receipt_is_valid(run: Cli, town: Town, path: str) -> None:
    done = run("verify", path, "--network-id", town.network.hex())
    assert (done.code, done.err) == (0, "")
    assert done.out.startswith("valid: ")
    assert "What you still trust" in done.out
    assert "executors you selected see them in plaintext" in " ".join(done.out.split())


@pytest.mark.slow
@pytest.mark.parametrize("private", [False, True])
def test_the_printed_receipt_of_a_public_job_says_that_the_provider_saw_it(
    run: Cli, town: Town, tmp_path: Path, private: bool
) -> None:
    """S-A43."""
    path = tmp_path / "receipt.json"
    path.write_bytes(to_json(town.receipt(town.run(town.job(quorum(3), private=private)))))
    done = run("verify", str(path), "--network-id", town.network.hex())
    assert done.code == 0
    assert ("provider sees input and output: the job is public" in " ".join(done.out.split())) is not private


@pytest.mark.slow
def test_without_a_network_id_it_is_consistent_but_unauthenticated(run: Cli, path: str) -> None:
    done = run("verify", path)
    assert done.code == 11
    assert done.out.startswith("consistent, unauthenticated: ")
    assert "--network-id" in done.err


@pytest.mark.slow
def test_the_network_under_the_home_pins_it(run: Cli, town: Town, path: str, tmp_path: Path) -> None:
    home = tmp_path / "home"
    home.mkdir()
    (home / "network.cbor").write_bytes(encode(town.genesis))
    assert run("verify", path).code == 0
    other = Town(providers=3, gate=1)
    (home / "network.cbor").write_bytes(encode(other.genesis))
    done = run("verify", path)
    assert done.code == 12
    assert done.out.startswith("INVALID: step 1, network")


def test_another_network_id_makes_it_invalid(run: Cli, path: str) -> None:
    done = run("verify", path, "--network-id", "00" * 32)
    assert done.code == 12
    assert done.out.startswith("INVALID: step 1, network")


@pytest.mark.slow
def test_simulated_parts_have_their_own_exit_code_and_come_first(run: Cli, tmp_path: Path) -> None:
    from quorate.model.demands import Demands

    town = Town(providers=3, offer={"simulated": ("sim-enclave",)})
    demands = Demands(
        require_post_quantum=False,
        jail_layers_min=(),
        allow=("sim-enclave",),
        reputation_min=0,
        operators=(),
        shunned=(),
        no_ray=False,
        enclave_code=b"",
    )
    receipt = town.receipt(town.run(town.job(quorum(3), demands=demands)))
    path = tmp_path / "simulated.json"
    path.write_bytes(to_json(receipt))
    done = run("verify", str(path), "--network-id", town.network.hex())
    assert done.code == 10
    assert done.out.startswith("SIMULATED PARTS: sim-enclave. valid")


@pytest.mark.slow
def test_as_json_the_report_is_whole(run: Cli, town: Town, path: str) -> None:
    done = run("verify", path, "--network-id", town.network.hex(), "--json")
    report = json.loads(done.out)
    assert (done.code, report["outcome"], report["pinned_by"]) == (0, "valid", "--network-id")
    assert [step["holds"] for step in report["steps"]] == [True] * 15
    assert report["trust"]


@pytest.mark.slow
def test_a_directory_may_contain_every_kind_of_receipt(run: Cli, path: str, tmp_path: Path) -> None:
    released = Path(__file__).parents[2] / "releases" / "0.2.0"
    for name in ("service_receipts/validators.json", "verified/note.json"):
        shutil.copy(released / name, tmp_path)
    alone = {file.name: json.loads(run("verify", str(file), "--json").out) for file in tmp_path.glob("*.json")}
    together = json.loads(run("verify", str(tmp_path), "--json").out)
    assert together == {"outcome": "unauthenticated", "receipts": alone}
    assert run("verify", str(tmp_path)).out.startswith("UNAUTHENTICATED: 3 of 3 receipts")
    (tmp_path / "other.json").write_text("{}")
    assert run("verify", str(tmp_path)).out.startswith("INVALID: 1 of 4 receipts")


@pytest.mark.slow
def test_the_node_of_a_refuted_job_adds_the_jury(
    run: Cli, town: Town, path: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    jury, pinned = "ab" * 32, ("--network-id", town.network.hex())
    monkeypatch.setattr(verify_refutation, "has_listener", lambda home: True)
    assert "REFUTED" not in run("verify", path, *pinned).out, "no node responds"
    monkeypatch.setattr(verify_refutation, "_fetch_status", AsyncMock(return_value=Mock(refuted_by=jury)))
    for target in (path, str(tmp_path)):
        done = run("verify", target, *pinned)
        assert (done.code, "REFUTED" in done.out, jury[:12] in done.out) == (0, True, True)
    assert json.loads(run("verify", path, *pinned, "--json").out)["refuted_by"] == jury


def test_one_changed_byte_is_invalid(run: Cli, town: Town, path: str) -> None:
    data = Path(path).read_text()
    place = data.index('"body": "') + 30
    letter = "A" if data[place] != "A" else "B"
    Path(path).write_text(data[:place] + letter + data[place + 1 :])
    assert run("verify", path, "--network-id", town.network.hex()).code == 12


@pytest.mark.slow
@pytest.mark.parametrize("content", [b"", b'"a"', b"{}", b"# no receipt", b"\xff\xfe", b"[" * 100_000])
def test_what_is_no_receipt_is_an_invalid_one(run: Cli, tmp_path: Path, content: bytes) -> None:
    path = tmp_path / "receipt.json"
    path.write_bytes(content)
    done = run("verify", str(path))
    assert (done.code, done.err) == (12, "")
    assert done.out.startswith("INVALID: step 0, form: receipt: the file is not a receipt; fix: create one")


def test_a_receipt_that_was_cut_off_is_called_damaged(run: Cli, tmp_path: Path) -> None:
    path = tmp_path / "receipt.json"
    path.write_bytes(b'{"format": "quorate receipt 1", "simul')
    assert "the file is damaged" in run("verify", str(path)).out


def test_a_file_that_is_not_there_is_another_matter(run: Cli, tmp_path: Path) -> None:
    done = run("verify", str(tmp_path / "none.json"))
    assert (done.code, done.out) == (21, "")
    assert done.err.startswith("quorate: error: receipt: ")


def test_a_file_over_size_is_not_read(run: Cli, tmp_path: Path) -> None:
    path = tmp_path / "large.json"
    with path.open("wb") as file:
        file.truncate(JSON_BYTES_MAX + 1)
    assert run("verify", str(path)).code == 26


@pytest.mark.slow
@pytest.mark.parametrize("network", ["abcd", "g" * 64, "00" * 33])
def test_what_is_no_network_id_is_refused_by_its_name(run: Cli, path: str, network: str) -> None:
    done = run("verify", path, "--network-id", network)
    assert (done.code, done.out) == (29, "")
    assert done.err.startswith("quorate: error: network-id: ")
