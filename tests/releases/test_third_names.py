"""A map and a client key of an earlier release still name their jobs, so that nothing is paid twice."""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

import quorate
from quorate.client.draft import Draft
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.drafting.runtime_choice import RuntimeChoice, RuntimeSupport, packed_draft
from quorate.client.functions import decorator
from quorate.client.functions.call_drafts import CallDrafts, EmptyDraft
from quorate.client.functions.map_names import find_journal, name_part, released_part_names
from quorate.client.keys.keyring import Keyring
from quorate.client.submission.network_runtimes import NetworkRuntimes
from quorate.execute.kinds import kind_of
from quorate.execute.native import host_requirements
from quorate.execute.native.editions import EDITIONS, NEWEST_EDITION, require_edition
from quorate.execute.native.program import NO_PACKAGES, native_program
from quorate.execute.starter_packing import StarterSources, packed_sources
from quorate.model.network import LIMITS_MAX
from quorate.scripts.languages.python import starter
from quorate.scripts.steps.job_packages import LockedPackages

MAP = "import random\n\n\ndef draw(number):\n    return number + random.random()\n"
SCRIPT = "print(1)\n"
RELEASED_MAPS = {
    "python-small": (
        "e1e8429bdbe2199174a55e8843cf9d8ca76573c0234d593703fc9809f1c86de4",
        "bdae0b6d6a135766b11ebdea14f304a33913035b1abb5c83a1aae150e1d3a892",
    ),
    "native": (
        "b4ac4a13501a1e45df1d738b676130b31397e40acde6555273d50af24fb16833",
        "350b80b708d51a85e569af149cf51874270b81d3dd44922ebdcf61288477ee31",
    ),
}
"""The names of the journal and of the part with the first two of four calls, as the code of 0.3.0 computed them."""
RELEASED_FINGERPRINT = "48a95055885d1c88d29b9cd06144dd8bea5811409193af9a9183da493b32ff05"
"""That of `SCRIPT` as a public native job."""
FINGERPRINT_OF_EDITION_2 = "5dd79ec2128f03f72431423096435ca9294bfa3b8103cbc5e71d09221dbfffab"
"""That of the same job, as the code of 0.4.0 computed it."""


@pytest.fixture(autouse=True)
def folder(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """All jobs here are public, so they show only how deep this folder is, and that it is not in the home folder."""
    made = tempfile.TemporaryDirectory(dir="/tmp")
    monkeypatch.chdir(made.name)
    monkeypatch.setenv("HOME", "/nonexistent")
    monkeypatch.delenv(host_requirements.VARIABLE, raising=False)
    monkeypatch.setattr(decorator, "FunctionCalls", lambda calls, options, _: (calls, options))
    Path("draws.py").write_text(MAP)
    Path("one.py").write_text(SCRIPT)
    Path("maps").mkdir()
    with made:
        yield


def drafted_map(**options: object) -> SimpleNamespace:
    names = {"__name__": "draws", "__file__": str(Path("draws.py").absolute())}
    exec(compile(MAP, names["__file__"], "exec"), names)
    calls, chosen = quorate.job(public=True, **options)(names["draw"]).submit_map(range(4))
    drafts = CallDrafts(calls, range(4), chosen)
    part = (*EmptyDraft(drafts._builder.with_empty_inputs(2).build(), None, 0).code, [0, 1], 2)
    journal = find_journal(Path("maps"), drafts.sources(), calls.inputs, chosen)
    return SimpleNamespace(journal=journal.name, part=name_part(*part), released=list(released_part_names(*part)))


@pytest.mark.slow
@pytest.mark.parametrize("runtime", RELEASED_MAPS)
def test_the_journal_and_the_parts_of_an_unfinished_map_are_found(runtime: str) -> None:
    journal, part = RELEASED_MAPS[runtime]
    Path("maps", journal).touch()
    found = drafted_map(runtime=runtime)
    assert (found.journal, part in found.released) == (journal, True)
    assert drafted_map(runtime=runtime, nearest_versions=True).journal != journal


@pytest.mark.slow
def test_new_names_follow_the_seed_but_not_the_text_of_the_starter(monkeypatch: pytest.MonkeyPatch) -> None:
    before = drafted_map(runtime="python-small")
    core, modules, adapted = packed_sources(False)
    later = StarterSources(f"{core}\n# later", {**modules, "for_math": ""}, [*adapted, "math"])
    monkeypatch.setattr(starter, "packed_sources", lambda _: later)
    assert drafted_map(runtime="python-small") == before
    seeded = drafted_map(runtime="python-small", seed=1)
    assert (seeded.journal != before.journal, seeded.part != before.part) == (True, True)


def native_draft(**options: object) -> Draft:
    request = RunRequest(program="one.py", runtime="native", public=True, **options)
    return builder_of(replace(request, lock_packages=lambda *_: LockedPackages(NO_PACKAGES))).build()


@pytest.mark.slow
@pytest.mark.parametrize(("fingerprint", "edition"), [(RELEASED_FINGERPRINT, 1), (FINGERPRINT_OF_EDITION_2, 2)])
async def test_a_client_key_names_the_job_of_a_released_edition(fingerprint: str, edition: int) -> None:
    keyring = Keyring(Path("client").absolute())
    keyring.remember("night", bytes(32), bytes.fromhex(fingerprint))
    chosen = await NetworkRuntimes(None, keyring, LIMITS_MAX).chosen(native_draft(), "night")
    assert (chosen.fingerprint.hex(), require_edition(chosen.program.entry).number) == (fingerprint, edition)


def test_a_client_key_covers_the_arguments_of_later_steps() -> None:
    first, again, other = (native_draft(then=[f"one.py {word}"]).fingerprint for word in "aab")
    assert first == again != other


def offering(newest: list[int]) -> Callable:
    """Each operator offers the editions up to its number in `newest`."""

    async def operators_of(draft: Draft) -> set[str]:
        needed = require_edition(draft.program.entry).number
        return {str(operator) for operator, number in enumerate(newest) if number >= needed}

    return operators_of


NEWEST = NEWEST_EDITION.number


@pytest.mark.parametrize(
    ("newest", "then", "edition"),
    [
        ([1, 1, 1, 1], [], 1),
        ([1, 1, 2, NEWEST], [], 1),
        ([2, 2, 2, 2], [], 2),
        ([2, 2, NEWEST, NEWEST], [], 2),
        ([2, 2, NEWEST, NEWEST], ["one.py"], 2),
        ([2, *[NEWEST] * 9], [], 2),
        ([1, *[NEWEST] * 9], [], NEWEST),
        ([3, 3, NEWEST, NEWEST], [], 3),
        ([NEWEST - 1, NEWEST - 1, NEWEST, NEWEST], [], NEWEST - 1),
        ([NEWEST] * 4, [], NEWEST),
    ],
)
async def test_a_script_takes_an_earlier_edition_until_enough_providers_are_upgraded(newest, then, edition) -> None:
    async def prepare() -> str:
        return ""

    draft = native_draft(then=then)
    packing = await RuntimeChoice(draft, draft.lanes, RuntimeSupport(offering(newest), prepare, places=3)).packing()
    assert require_edition(packed_draft(draft, packing).program.entry).number == edition


def test_a_job_whose_edition_nobody_offers_names_the_release_that_the_providers_need() -> None:
    first, second, *_, newest = (f"native:{edition.entry()}" for edition in EDITIONS)
    program = native_draft(then=["one.py"]).program
    advise = kind_of(program).how_to_offer
    assert "upgrade Quorate on the providers" in advise(program, [first])[1]
    needed = f"Quorate {NEWEST_EDITION.release} or later" if NEWEST_EDITION.release else "your release of Quorate"
    assert f"install {needed} on the providers" in advise(program, [first, second])[1]
    assert "install Quorate 0.4.0 or later" in advise(native_program(NO_PACKAGES, edition=EDITIONS[1])[0], [newest])[1]
