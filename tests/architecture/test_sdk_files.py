"""The files of the SDKs that are made from others are not stale."""

from __future__ import annotations

import json
import runpy
import tomllib

from tests.support.repository import ROOT, name_of
from tests.support.typescript import SDK


def test_the_generated_types_are_those_of_the_description() -> None:
    texts = runpy.run_path(str(ROOT / "scripts/sdk_types.py"))["texts"]()
    stale = [name_of(path) for path, text in texts.items() if path.read_text(encoding="utf-8") != text]
    assert stale == [], "write them anew: python scripts/sdk_types.py"


def test_the_lock_of_npm_has_hashes_and_no_addresses() -> None:
    packages = json.loads((SDK / "package-lock.json").read_text())["packages"]
    assert [
        name for name, entry in packages.items() if name and ("resolved" in entry or "integrity" not in entry)
    ] == []


def test_the_example_has_the_guest_of_the_repository() -> None:
    assert (SDK / "example/reverse.wasm").read_bytes() == (ROOT / "examples/guests/reverse.wasm").read_bytes()
    for name in ("sales.py", "sales.csv"):
        assert (SDK / "example" / name).read_bytes() == (ROOT / "examples/sales" / name).read_bytes()


def test_every_package_has_the_licence() -> None:
    for folder in (SDK, ROOT / "sdk/go"):
        assert (folder / "LICENSE").read_bytes() == (ROOT / "LICENSE").read_bytes()
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    assert project["license"] == json.loads((SDK / "package.json").read_text())["license"] == "Apache-2.0"
