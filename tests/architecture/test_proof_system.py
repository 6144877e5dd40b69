"""The shipped proof system is what `proofs/` builds, and its build refuses what it must. No test here needs Rust."""

from __future__ import annotations

import runpy
import shutil
from pathlib import Path

import pytest
from tests.support.repository import ROOT

from quorate.verify.stark.system import ProofSystem, shipped

pytestmark = pytest.mark.slow


BUILD = runpy.run_path(str(ROOT / "scripts/proofs.py"))
LISTED = [line for line in (ROOT / "proofs/crates.txt").read_text().splitlines() if not line.startswith("#")]


def test_the_file_and_its_tables_are_not_older_than_the_sources() -> None:
    assert shipped().sources.decode() == BUILD["sources_digest"](), "proofs/ has changed: run make proofs"
    assert BUILD["TABLES"].read_text() == shipped().tables(), "run make proofs"


@pytest.mark.parametrize("name", ["src/machine/tables/cpu.rs", "src/system/mod.rs", "crates.txt", "Cargo.toml"])
def test_a_changed_source_is_noticed(tmp_path: Path, name: str) -> None:
    crate = Path(shutil.copytree(ROOT / "proofs", tmp_path / "proofs", ignore=shutil.ignore_patterns("target")))
    assert BUILD["sources_digest"](crate) == BUILD["sources_digest"]()
    (crate / name).write_text((crate / name).read_text().replace("1", "2", 1))
    assert BUILD["sources_digest"](crate) != BUILD["sources_digest"]()


def test_a_file_that_is_too_weak_too_large_or_names_a_folder_is_not_shipped() -> None:
    bits = BUILD["require_fit_to_ship"](shipped())
    with pytest.raises(BUILD["BuildRefused"], match=f"have {bits} proven bits"):
        BUILD["require_fit_to_ship"](shipped(), bits + 1)
    for more, said in ((bytes(2_000_000), "limit: 2000000"), (bytes(ROOT / "proofs"), "names a folder")):
        with pytest.raises(BUILD["BuildRefused"], match=said):
            BUILD["require_fit_to_ship"](ProofSystem(shipped().file + more))


def test_a_crate_that_is_not_as_listed_is_refused() -> None:
    chosen = BUILD["crates_in"](BUILD["lock_text"](LISTED, "registry"))
    BUILD["require_listed"](chosen, LISTED)
    name, version, checksum = LISTED[0].split()
    for other in ([], [f"{name} 99.0.0 {checksum}"], [f"{name} {version} {'0' * 64}"]):
        with pytest.raises(BUILD["BuildRefused"], match=f"differ in {name} "):
            BUILD["require_listed"](other + chosen[1:], LISTED)
