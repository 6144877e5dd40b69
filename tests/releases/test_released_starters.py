"""The editions and starters of a release keep their bytes, whatever happens to `guest/starter/` or the shim later."""

import json
from pathlib import Path

import pytest
from packaging.version import Version

from quorate import __version__
from quorate.execute.native.edition_starter import read_starter
from quorate.execute.native.editions import EDITIONS, NEWEST_EDITION
from quorate.execute.runtimes import known_starters
from quorate.execute.runtimes.published import published
from quorate.guest import starter
from quorate.node.roles.provider import selftest

RECORDS = {path.parent.name: json.loads(path.read_text()) for path in Path(__file__).parent.glob("*/starters.json")}


def test_the_bytes_of_each_released_edition_are_unchanged():
    """An entry is a digest of the root, the loader, the shim and the starter. Change only the open edition."""
    entries = {edition.entry(): edition.release for edition in EDITIONS if edition.release}
    first_releases = {RECORDS[release]["native"]: release for release in sorted(RECORDS, key=Version, reverse=True)}
    assert entries == {"python 3.13 fd11059fb8c1753b": "0.3.0"} | first_releases


def test_each_released_starter_for_webassembly_is_kept():
    kept = {one.id: one.adapted for one in known_starters.load_starters().values()}
    assert [release for release, one in RECORDS.items() if kept.get(one["webassembly"]) != one["adapted"]] == []


@pytest.mark.parametrize("edition", EDITIONS[1:], ids=lambda edition: str(edition.number))
def test_the_names_that_the_client_takes_from_the_live_starter_hold_in_each_released_one(edition):
    core = edition.load_starter().sources.core
    for name in ("OWN_FILE", "RECORD", "SENT_DOWNLOADS"):
        assert f'\n{name} = "{getattr(starter, name)}"\n' in core


def test_an_offer_has_room_for_all_editions():
    """Released nodes refuse an offer with more than 32 capabilities beside its functions. Models, secret shares and the
    enclave take one each, and containers six. Each native edition takes two: one names the processor's vendor."""
    runtimes = {variant.capability for runtime in published() for variant in runtime.variants}
    assert len(selftest.tested_words()) + 3 + 6 + len(runtimes) + 2 * len(EDITIONS) <= 32


def test_the_newest_edition_runs_the_live_starter():
    assert NEWEST_EDITION.load_starter() == read_starter(None), "run `make shim`, which opens the next edition"


def test_an_open_edition_is_not_signed_as_a_release():
    is_open = not NEWEST_EDITION.release or known_starters.UNRELEASED.exists()
    assert not (is_open and __version__ in RECORDS), "run `make next-version`"
