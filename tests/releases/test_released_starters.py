"""The starters of a release stay, whatever happens to `guest/starter/` afterwards."""

import json
import runpy
import shutil
from pathlib import Path

import pytest

from quorate.execute.native import edition_starter
from quorate.execute.native.program import EDITIONS, entry
from quorate.execute.runtimes import known_starters
from quorate.execute.starter_packing import plain_sources

RELEASES = Path(__file__).parent
SCRIPT = RELEASES.parents[1] / "scripts" / "freeze_starters.py"


def find_lost(releases: Path) -> list[str]:
    offered = {*known_starters.load_starters(), *(entry(edition=edition) for edition in EDITIONS)}
    records = [json.loads(path.read_text()) for path in releases.glob("*/starters.json")]
    return [name for record in records for name in record.values() if name not in offered]


def clear_caches() -> None:
    for function in (known_starters.load_starters, edition_starter.edition_sources, edition_starter.starter_digest):
        function.cache_clear()
    entry.cache_clear()


def test_released_starters_are_kept_and_the_newest_edition_runs_the_live_sources():
    assert find_lost(RELEASES) == [], "a released edition or starter has changed; restore it"
    is_live = edition_starter.edition_sources() == plain_sources(True)
    assert is_live, "edition 2 is frozen, so this change of guest/starter needs edition 3 (tests/releases/README.md)"


def test_a_frozen_edition_does_not_follow_an_edit(tmp_path, monkeypatch, request):
    request.addfinalizer(clear_caches)
    monkeypatch.setattr(known_starters, "FOLDER", shutil.copytree(known_starters.FOLDER, tmp_path / "starters"))
    monkeypatch.setattr(edition_starter, "FROZEN_SOURCES", tmp_path / "starter-2.json")
    freeze_starters = runpy.run_path(str(SCRIPT))["freeze_starters"]
    freeze_starters("9.0.0", tmp_path)
    with pytest.raises(SystemExit, match="frozen already"):
        freeze_starters("9.0.0", tmp_path)
    assert not (known_starters.FOLDER / "unreleased.json").exists()

    monkeypatch.setattr(edition_starter, "plain_sources", lambda _: plain_sources(True)._replace(core="# edited"))
    clear_caches()
    assert find_lost(tmp_path) == []

    edition_starter.FROZEN_SOURCES.unlink()
    clear_caches()
    assert [name.split()[0] for name in find_lost(tmp_path)] == ["environment"]
