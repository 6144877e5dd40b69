"""What `quorate verify` says of a receipt's runtime, packages and files, and the list that `quorate receipt` writes."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from tests.support.job_town import Town
from tests.support.repository import ROOT
from tests.support.terminal import Cli, cli_for
from tests.support.values import quorum

from quorate.api.error_codes import exit_code
from quorate.cli.jobs.results import _write_lock
from quorate.crypto import ristretto
from quorate.errors import UnknownBlob, UnsupportedMachine
from quorate.execute.native.editions import NEWEST_EDITION
from quorate.execute.native.program import NO_PACKAGES, native_program
from quorate.model.locks.environment_lock import CondaPackage, EnvironmentLock
from quorate.model.locks.wheel_lock import Wheel, WheelLock
from quorate.model.outcome import Receipt
from quorate.model.serialization.codec import encode
from quorate.receipt.runtime_and_packages import describe_program
from quorate.receipt.trust_assumptions import correct_engine
from quorate.receipt.verify import from_json, to_json

pytestmark = pytest.mark.slow


RELEASES = ROOT / "tests" / "releases"
WHEEL = Wheel(file_name="six-1.17.0-py3-none-any.whl", sha256=bytes(32), size_bytes=1)
R = CondaPackage(subdir="linux-64", file_name="r-base-4.4.1-h1_0.conda", sha256=b"r" * 32, size_bytes=1)
LOCK = EnvironmentLock(conda=(R,), wheels=(WHEEL,))
UNAUTHENTICATED = 11


@pytest.fixture
def run(capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Cli:
    return cli_for(capfd, monkeypatch, tmp_path / "home")


@pytest.fixture(scope="module")
def receipt() -> Receipt:
    program, _ = native_program(LOCK, edition=NEWEST_EDITION)
    town = Town(providers=3, offer={"capabilities": program.capabilities})
    return town.receipt(town.run(town.job(quorum(3), program=program)))


@pytest.fixture
def path(receipt: Receipt, tmp_path: Path) -> Path:
    (tmp_path / "receipt.json").write_bytes(to_json(receipt))
    return tmp_path / "receipt.json"


def client_with(blob: bytes | None) -> Any:
    async def get(digest: bytes) -> bytes:
        if blob is None:
            raise UnknownBlob("no bytes with this digest")
        return blob

    return SimpleNamespace(api=SimpleNamespace(get=get))


def test_the_list_beside_a_receipt_names_its_packages(run: Cli, path: Path) -> None:
    path.with_suffix(".packages").write_bytes(encode(LOCK))
    shown = run("verify", str(path)).out
    answer = json.loads(run("verify", str(path), "--json").out)
    assert "\nruntime    native, edition 'environment " in shown
    assert "\npackages   r-base==4.4.1, six==1.17.0 (" in shown
    assert "\nfiles      a receipt shows no script, data or output\n" in shown
    assert f"quorate receipt {answer['job'][:12]} --bundle FILE" in shown
    assert answer["packages"][0] == {
        "name": "r-base",
        "version": "4.4.1",
        "file_name": R.file_name,
        "sha256": "72" * 32,
    }


@pytest.mark.parametrize(
    ("content", "reason"),
    [(None, "is absent"), (encode(NO_PACKAGES), "not the one that the job names"), (b"", "not the one that the job")],
)
def test_a_missing_or_wrong_list_is_reported_and_keeps_the_verdict(
    run: Cli, path: Path, content: bytes | None, reason: str
) -> None:
    if content is not None:
        path.with_suffix(".packages").write_bytes(content)
    done = run("verify", str(path), "--json")
    answer = json.loads(done.out)
    assert (done.code, answer["packages"], answer["needs_lock"]) == (UNAUTHENTICATED, None, True)
    assert reason in answer["packages_detail"]
    assert "receipt.packages" in answer["notes"][0]


@pytest.mark.parametrize(
    ("lock", "names"), [(WheelLock(wheels=(WHEEL,)), ["six"]), (WheelLock(wheels=()), []), (NO_PACKAGES, [])]
)
def test_both_editions_are_read_and_an_empty_lock_needs_no_file(
    lock: WheelLock | EnvironmentLock, names: list[str]
) -> None:
    program, content = native_program(lock, edition=NEWEST_EDITION)
    packages = describe_program(program.kind, program.entry, program.digest, content if names else None).packages
    assert packages is not None
    assert [package.name for package in packages] == names


def test_an_unknown_runtime_is_not_taken_for_the_one_that_its_requester_names() -> None:
    described = describe_program("runtime", "python 3.15", bytes(32))
    assert described.packages is None
    assert "the requester calls it 'python 3.15'" in described.runtime


def test_a_released_native_receipt_is_not_said_to_have_run_on_wasmtime(run: Cli) -> None:
    file = RELEASES / "0.3.0/verified/native.json"
    done = run("verify", str(file), "--json")
    assert done.code == UNAUTHENTICATED
    for trust in (json.loads(done.out)["trust"], correct_engine(from_json(file.read_bytes()))):
        assert "wasmtime" not in " ".join(trust)
        assert "without an engine" in " ".join(trust)


def test_a_webassembly_receipt_names_its_engine_and_runtime(run: Cli) -> None:
    file = RELEASES / "0.2.0/verified/script_at_auction.json"
    answer = json.loads(run("verify", str(file), "--json").out)
    assert answer["runtime"] == "python 3.15, in WebAssembly"
    assert "pandas" in [package["name"] for package in answer["packages"]]
    assert "ran wasmtime" in " ".join(answer["trust"])
    assert "ran wasmtime" in " ".join(correct_engine(from_json(file.read_bytes())))


def test_a_library_that_does_not_load_makes_no_receipt_invalid(run: Cli, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail() -> None:
        raise UnsupportedMachine("it does not load", field="libsodium")

    monkeypatch.setattr(ristretto, "library", fail)
    done = run("verify", str(RELEASES / "0.3.0/verified/native.json"))
    assert (done.code, done.out) == (exit_code(UnsupportedMachine("")), "")


async def test_the_list_is_written_beside_the_receipt(receipt: Receipt, path: Path) -> None:
    assert await _write_lock(client_with(encode(LOCK)), receipt, path) == path.with_suffix(".packages")
    assert path.with_suffix(".packages").read_bytes() == encode(LOCK)


@pytest.mark.parametrize("blob", [None, encode(NO_PACKAGES)])
async def test_no_list_is_written_if_the_node_lacks_the_right_one(
    receipt: Receipt, path: Path, blob: bytes | None, capfd: pytest.CaptureFixture[str]
) -> None:
    assert await _write_lock(client_with(blob), receipt, path) is None
    assert not path.with_suffix(".packages").exists()
    assert "was not written" in capfd.readouterr().err
