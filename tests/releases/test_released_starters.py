"""The editions and starters of a release keep their bytes, whatever happens to `guest/starter/` or the shim later."""

import json
from pathlib import Path

import pytest
from msgspec.structs import replace
from packaging.version import Version
from tests.unit.market.test_matching import listing

from quorate import __version__
from quorate.execute.native.edition_starter import read_starter
from quorate.execute.native.editions import EDITIONS, NEWEST_EDITION
from quorate.execute.runtimes import known_starters
from quorate.execute.runtimes import published as published_module
from quorate.execute.runtimes.published import published
from quorate.guest import starter
from quorate.model.offer import CAPABILITIES_MAX, FUNCTIONS_MAX, FunctionOffer, Offer, prices_of
from quorate.model.protocols import NEWEST, RULES
from quorate.model.serialization.codec import decode, encode
from quorate.node.roles.provider import selftest
from quorate.node.roles.provider.offer_publisher import _with_capabilities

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


@pytest.mark.parametrize("editions", [len(EDITIONS), len(EDITIONS) + 1])
def test_a_full_offer_has_room_for_all_editions_and_functions(editions, monkeypatch):
    """An offer has at most CAPABILITIES_MAX capabilities, including its functions. Models, secret shares and
    the enclave take one each, and containers six. Each native edition takes two, of which one names the processor's
    vendor, and its starter takes one for each runtime in WebAssembly. The capabilities of later releases give way."""
    starters = known_starters.load_starters()
    if editions > len(EDITIONS):
        following = replace(list(starters.values())[-1], head="# the next starter")
        monkeypatch.setattr(published_module, "load_starters", lambda: starters | {following.id: following})
    runtimes = published.__wrapped__()
    monkeypatch.setattr(published_module, "published", lambda: runtimes)
    variants = [variant for runtime in runtimes for variant in runtime.variants]
    needed = (*selftest.tested_words(), *(f"other:{number}" for number in range(3 + 6 + 2 * editions)))
    needed += tuple(variant.capability for variant in variants if not variant.preloading)
    preloaded = tuple(variant.capability for variant in variants if variant.preloading)
    pinned = (f"pinned_container:amd64 v3 {digit * 16}" for digit in "56")
    later = ("container:amd64 v3", *pinned, "disk:native", "disk:container")
    functions = [FunctionOffer(f"f{n}", bytes(32), bytes(32), True, prices_of()) for n in range(FUNCTIONS_MAX)]

    offer = _with_capabilities(listing(1, functions=tuple(functions)).offer, needed + later + preloaded, RULES[NEWEST])

    assert decode(encode(offer), Offer) == offer
    assert {*needed, *(function.capability for function in functions)} <= set(offer.capabilities)
    assert len(offer.capabilities) == min(CAPABILITIES_MAX, len(needed) + len(later) + len(preloaded) + FUNCTIONS_MAX)
    assert later[0] in offer.capabilities
    crowded = needed + tuple(f"more:{number}" for number in range(CAPABILITIES_MAX - FUNCTIONS_MAX - len(needed)))
    fitted = _with_capabilities(offer, crowded + later + preloaded, RULES[NEWEST])
    assert {*fitted.capabilities} == {*crowded, *(function.capability for function in functions)}
    everything = needed + later + preloaded
    assert _with_capabilities(replace(offer, functions=()), everything, RULES[NEWEST]).capabilities == everything


def test_the_newest_edition_runs_the_live_starter():
    assert NEWEST_EDITION.load_starter() == read_starter(None), "run `make shim`, which opens the next edition"


def test_an_open_edition_is_not_signed_as_a_release():
    is_open = not NEWEST_EDITION.release or known_starters.UNRELEASED.exists()
    assert not (is_open and __version__ in RECORDS), "run `make next-version`"
