"""The `quorate.lock` of each release still gives a clone the packages of the author's environment."""

import tomllib
from pathlib import Path

import pytest
from tests.releases.frozen.files import RELEASES, list_releases, read_json
from tests.releases.frozen.homes import unpack
from tests.support.programs.projects import open_author

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("release", list_releases("environment/said.json"))
def test_a_clone_gets_the_locked_packages_and_takes_no_result_for_an_input(release, capfd, monkeypatch, tmp_path):
    printed = read_json(release, "environment/said.json")["printed"]
    with open_author(capfd, monkeypatch, tmp_path) as author:
        unpack(RELEASES / release / "environment" / "clone.tar.xz", Path.cwd())
        lock = Path("quorate.lock").read_text()
        assert "delete its line `clock`" in author.attempt("run").err
        saved = Path("quorate.toml").read_text().splitlines(keepends=True)
        Path("quorate.toml").write_text("".join(line for line in saved if not line.startswith(("clock", "seed"))))
        assert author.run().out.strip() == printed
        old, new = (tomllib.loads(text) for text in (lock, Path("quorate.lock").read_text()))
        assert new == {**old, "format": 2, "common_clock_ms": new["common_clock_ms"]}
