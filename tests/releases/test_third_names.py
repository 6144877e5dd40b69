"""A map and a client key of an earlier release still name their jobs, so that nothing is paid twice."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest
from tests.support.programs.images import entry, layer

import quorate
from quorate.client.chains.rules import identify_chain
from quorate.client.draft import Draft
from quorate.client.drafting import containers
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.client.drafting.runtime_choice import RuntimeChoice, RuntimeSupport, packed_draft
from quorate.client.functions import decorator
from quorate.client.functions.call_drafts import CallDrafts, EmptyDraft
from quorate.client.functions.map_names import find_journal, name_detached_map, name_part
from quorate.client.keys.keyring import Keyring
from quorate.client.submission.network_runtimes import NetworkRuntimes
from quorate.execute.containers.packing import oci_archive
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
        "a270732edb4f0c8454688813ad74825f22a914aae82ac6c4d81ea7d3a6375d28.journal",
        "33a2683c5e508ef41254fdb28f0ae1d04d856e5ea08154613509b3ad3e89075d",
        "98a9d54658a11b5c7230aff4a3438ee56af74e5509eeefebf8fae0feaa3cd4bb",
    ),
    "native": (
        "43b1b52a7946cd415193d487eb6c512a39af8db9623bebb44e367afe8dd81b14.journal",
        "7e506398aa938df40ea8b46afa8bb55591cb50c2040a5ed824c67041405a348f",
        "6b72e7f3460c2e91661d599facf14b28125a143b1bcf3c61aeeb9c22cd661c28",
    ),
}
"""The names of the journal, of the part with the first two of four calls, and of the detached map, as the code of 0.8.0
computed them."""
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
    monkeypatch.setattr(decorator, "FunctionCalls", lambda calls, options, *_: (calls, options))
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
    draft = drafts._builder.with_empty_inputs(2).build()
    part = (*EmptyDraft(draft, None, 0).code, [0, 1], 2)
    journal = find_journal(Path("maps"), drafts.sources(), calls.inputs, chosen)
    detached = name_detached_map(draft, calls.inputs, chosen)
    return SimpleNamespace(journal=journal.name, part=name_part(*part), detached=detached, program=draft.program)


@pytest.mark.slow
@pytest.mark.parametrize("runtime", RELEASED_MAPS)
def test_the_journal_and_the_parts_of_an_unfinished_map_are_found(runtime: str) -> None:
    if runtime == "native":  # the release gave every native function this Python, and not its caller's
        Path(".python-version").write_text("3.13")
    found = drafted_map(runtime=runtime)
    assert (found.journal, found.part, found.detached) == RELEASED_MAPS[runtime]
    assert drafted_map(runtime=runtime, nearest_versions=True).journal != found.journal


@pytest.mark.slow
def test_a_function_gets_the_newest_edition() -> None:
    assert require_edition(drafted_map(runtime="native").program.entry) == NEWEST_EDITION


@pytest.mark.slow
def test_new_names_follow_the_seed_but_not_the_text_of_the_starter(monkeypatch: pytest.MonkeyPatch) -> None:
    before = drafted_map(runtime="python-small")
    core, modules, adapted = packed_sources(False)
    later = StarterSources(f"{core}\n# later", {**modules, "for_math": ""}, [*adapted, "math"])
    monkeypatch.setattr(starter, "packed_sources", lambda _: later)
    after = drafted_map(runtime="python-small")
    assert (after.journal, after.part) == (before.journal, before.part)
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


def test_a_new_edition_renames_no_batch(monkeypatch: pytest.MonkeyPatch) -> None:
    draft = native_draft()
    *_, fourth, third, _, _ = (packed_draft(draft, packing) for packing in draft.lanes.packing.older)
    assert require_edition(fourth.program.entry).number == 4
    released = fourth.fingerprint
    monkeypatch.setattr("quorate.client.draft.LAST_NAMED_EDITION", 4)
    assert draft.fingerprint == fourth.fingerprint == released != third.fingerprint


@pytest.mark.slow
@pytest.mark.parametrize(
    ("inline_bytes_max", "fingerprint", "chain"),
    [(1 << 20, "1db0ca957bc32590", "91901709a7e57b32"), (0, "4dc39f1ddc7b0d65", "9f546def85f3d93f")],
)
def test_a_container_keeps_the_names_of_release_0_8_0(inline_bytes_max, fingerprint, chain, monkeypatch) -> None:
    """Only the newest entry shows the image's /tmp, so the entries state different sizes."""
    monkeypatch.setenv("XDG_CACHE_HOME", os.path.abspath(".cache"))
    monkeypatch.setattr(containers, "INLINE_BYTES_MAX", inline_bytes_max)
    settings = {"config": {"Cmd": ["/opt/tool"], "WorkingDir": "/opt"}, "architecture": "amd64"}
    image = Path(f"t{inline_bytes_max}.tar")
    image.write_bytes(oci_archive([layer(entry("opt/tool"), entry("tmp/x", b"7" * 90_000))], settings))
    os.utime(image, (5, 5))
    draft = builder_of(RunRequest(program=str(image), container=True)).build()
    draft = replace(draft, local_files=tuple(file._replace(source="x") for file in draft.local_files))
    assert draft.fingerprint.hex().startswith(fingerprint)
    assert identify_chain(draft, [], {"checkpoint_exit_code": 85}).hex().startswith(chain)


def offering(newest: list[int]) -> Callable:
    """Each operator offers the editions up to its number in `newest`."""

    async def operators_of(draft: Draft) -> set[str]:
        needed = require_edition(draft.program.entry).number
        return {str(operator) for operator, number in enumerate(newest) if number >= needed}

    return operators_of


NEWEST = NEWEST_EDITION.number


@pytest.mark.parametrize("newest", [[1, 1, 1, 1], [2, 2, NEWEST, NEWEST], [NEWEST - 1, *[NEWEST] * 9]])
async def test_a_script_gets_the_newest_edition_whatever_providers_offer(newest: list[int]) -> None:
    async def prepare() -> str:
        return ""

    draft = native_draft()
    packing = await RuntimeChoice(draft, draft.lanes, RuntimeSupport(offering(newest), prepare, places=3)).packing()
    assert require_edition(packed_draft(draft, packing).program.entry).number == NEWEST


def test_a_job_whose_edition_nobody_offers_names_the_release_that_the_providers_need() -> None:
    first, second, *_, newest = (f"native:{edition.entry()}" for edition in EDITIONS)
    program = native_draft(then=["one.py"]).program
    advise = kind_of(program).how_to_offer
    assert "upgrade Quorate on the providers" in advise(program, [first])[1]
    needed = f"Quorate {NEWEST_EDITION.release} or later" if NEWEST_EDITION.release else "your release of Quorate"
    assert f"install {needed} on the providers" in advise(program, [first, second])[1]
    assert "install Quorate 0.4.0 or later" in advise(native_program(NO_PACKAGES, edition=EDITIONS[1])[0], [newest])[1]
