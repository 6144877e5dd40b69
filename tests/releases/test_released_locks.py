"""The `quorate.lock` of each release still gives a clone the packages of the author's environment."""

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
        assert author.run().out.strip() == printed
        assert Path("quorate.lock").read_text() == lock
