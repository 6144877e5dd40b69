"""A runtime that was released keeps its digest, its results and its files, and is prepared again for another build."""

from __future__ import annotations

import asyncio
import json
import platform
import shutil
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest
from tests.support.programs.runtimes import copy_runtime, needs_runtime, runtime_pool

from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.crypto.digests import blob_digest
from quorate.execute.runtimes import published
from quorate.execute.runtimes.install import script_task
from quorate.execute.runtimes.store import PASSED, RuntimeStore, mark_of, parts_of
from quorate.execute.wasm import settings
from quorate.execute.wasm.code_cache import ArtefactStore
from quorate.execute.wasm.machine_code import trailer_of
from quorate.execute.wasm.sections import Outline
from quorate.model.units import MIB
from quorate.node.roles.provider.runtime_recompiler import recompile_runtimes
from quorate.products.services.runtime.machine import HARNESS

pytestmark = pytest.mark.slow

PINNED_FILES = sorted(Path(__file__).parent.glob("*/execution/pinned.json"))
PINNED = json.loads((Path(__file__).parent / "0.2.0/execution/pinned.json").read_text())
each_runtime = pytest.mark.parametrize("name", PINNED["runtimes"])


def released(name: str) -> published.PublishedRuntime:
    known = published.runtime_of(bytes.fromhex(PINNED["runtimes"][name]["digest"]))
    assert known is not None, "keep what has changed under `earlier` in published.toml"
    return known


@each_runtime
async def test_a_script_gives_the_output_and_fuel_that_it_gave(name: str) -> None:
    needs_runtime(name)
    async with runtime_pool() as pool:
        ran = await pool.run(script_task(released(name), PINNED["script"].encode()))
    shown = {"status": ran.status, "output": ran.output.decode(), "fuel": ran.fuel_used}
    assert shown == PINNED["runtimes"][name]["ran"]


@pytest.mark.parametrize("path", PINNED_FILES[1:], ids=lambda path: path.parts[-3])
def test_each_program_that_providers_of_a_release_offer_is_still_known(path: Path) -> None:
    """A bundle names such a program. Release 0.2.0 has recorded none."""
    programs = json.loads(path.read_text())["programs"]
    known = {one.program.digest.hex(): one.capability for runtime in published.published() for one in runtime.variants}
    assert programs.items() <= known.items(), "keep what has changed under `earlier` in published.toml"


@pytest.mark.parametrize("path", PINNED_FILES, ids=lambda path: path.parts[-3])
def test_the_harness_of_python_apps_is_the_released_one(path: Path) -> None:
    """No digest of a service covers it, so members with two harnesses would differ in fuel."""
    assert blob_digest(HARNESS.encode()).hex() == json.loads(path.read_text())["harness"]


@each_runtime
def test_the_same_build_names_and_seals_its_files_as_the_release_did(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """So both releases use one folder, at the same time, and neither takes the other's files for damaged."""
    monkeypatch.setattr(settings, "wasmtime_version", lambda: "50.0.1")
    monkeypatch.setattr(platform, "machine", lambda: "x86_64")
    known, store = released(name), ArtefactStore(tmp_path / "artefacts", bytes(32))
    for part in (*parts_of(known.runtime).values(), mark_of(known.runtime)):
        store.write(*part, PASSED)
    assert {path.name: path.read_bytes().hex() for path in store.folder.iterdir()} == PINNED["runtimes"][name]["files"]
    assert known.capability == PINNED["runtimes"][name]["capability"]
    # The machine code of a module that a release admits ends with exactly the fields that the release reads.
    trailer = trailer_of(Outline(**{field: field for field in PINNED["outline"]}))
    assert trailer.startswith(msgspec.msgpack.encode(PINNED["outline"]))


@pytest.fixture
def later_starter(tmp_path: Path) -> Iterator[None]:
    """The table of a release that has changed the starter."""
    folder = Path(shutil.copytree(published.TABLE.parent, tmp_path / "table"))
    (folder / "later.py.txt").write_text((folder / "starter.py.txt").read_text() + "# later\n")
    old, table = 'starter = "starter.py.txt"', folder / published.TABLE.name
    table.write_text(table.read_text().replace(f"\n{old}", f'\nstarter = "later.py.txt"\nearlier = [{{ {old} }}]'))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(published, "TABLE", table)
        published.published.cache_clear()
        yield
    published.published.cache_clear()


@pytest.mark.usefixtures("later_starter")
def test_after_a_change_of_the_starter_both_sides_still_have_the_released_runtime(tmp_path: Path) -> None:
    shelf, old = RuntimeStore(tmp_path / "runtimes"), released("python-small")
    new = copy_runtime("python-small", shelf)
    assert new.program != old.program
    for_chunks = tuple(one.for_chunks.capability for one in new.editions if one.for_chunks)
    preloaded = tuple(each.capability for one in new.editions for each in one.preloaded)
    assert shelf.capabilities(64 * MIB) == (new.capability, old.capability, *for_chunks, *preloaded)
    (tmp_path / "main.py").write_text("print(1)")
    draft = builder_of(RunRequest(program=tmp_path / "main.py", runtime="python-small")).build()
    assert [variant.program for variant in draft.variants][-2:] == [new.program, old.program]


def test_files_of_another_build_are_noticed_and_stay(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The download fails here, so the operator gets one line."""
    shelf = RuntimeStore(tmp_path / "runtimes")
    known = copy_runtime("python-small", shelf)
    assert not any(map(shelf.is_for_another_build, published.published()))
    folder = shelf.folder / known.name / "artefacts"
    theirs = {path.rename(path.with_name(f"other{path.name}")) for path in list(folder.iterdir())}
    assert (shelf.is_for_another_build(known), shelf.has(known)) == (True, False)
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    asyncio.run(recompile_runtimes(shelf, 64 * MIB))
    expected = "not offered until you run `quorate runtime add python-small`: runtime: pip could not download"
    assert expected in caplog.messages[-1]
    assert set(folder.iterdir()) == theirs
