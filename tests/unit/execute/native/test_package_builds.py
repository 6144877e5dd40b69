"""A built package is used only for its own recipe, and only if it has the stated bytes. The compiler is simulated."""

import hashlib

import pytest
from msgspec.structs import asdict, replace
from tests.support.programs.native_steps import with_record

from quorate.environments.failed_builds import build_unless_failed, has_failed
from quorate.errors import InvalidField, QuorateError
from quorate.execute.native.editions import NEWEST_EDITION
from quorate.execute.native.package_builds import RESULT, BuildFailed, PackageBuilder, list_recipes
from quorate.execute.packages.file_store import PackageFiles
from quorate.model.locks.environment_lock import EnvironmentLock
from quorate.model.locks.source_lock import SOURCE_BYTES_MAX, PackageBuild, SourceArchive, SourceLock
from quorate.model.runs.trap import RunStatus

SOURCE = SourceArchive("cran", "fit", "1.0", "", "", hashlib.sha256(b"source").digest(), 6)
BUILD = PackageBuild(SOURCE, (), (), hashlib.sha256(b"built").digest(), 5)
LOCK = SourceLock(conda=(), wheels=(), edition=NEWEST_EDITION.entry(), tools=(), builds=(BUILD,))
(RECIPE,) = list_recipes(LOCK)
SAME = with_record({RESULT: b"built"})
OTHER = with_record({RESULT: b"other"})


@pytest.fixture
async def files(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (tmp_path / "source").write_bytes(b"source")
    files = PackageFiles(tmp_path / "store")
    await files.add(SOURCE, tmp_path / "source")
    return files


def make_builder(files, *ends):
    waiting = list(ends)

    async def run(lock, task):
        return waiting.pop(0)

    return PackageBuilder(files, run)


@pytest.mark.parametrize("ends", [(OTHER, SAME), (SAME, OTHER)], ids=["first build", "confirming build"])
async def test_a_build_with_other_bytes_is_refused(files, ends):
    with pytest.raises(BuildFailed, match="gave other bytes"):
        await make_builder(files, *ends).build_lock(LOCK, confirms=True)
    assert not RECIPE.is_confirmed(files)


async def test_a_confirmed_build_is_kept_until_its_file_is_gone(files):
    await make_builder(files, SAME, SAME).build_lock(LOCK, confirms=True)
    await make_builder(files).build_lock(LOCK, confirms=True)
    files.path(BUILD.sha256).unlink()
    assert RECIPE.find_result(files) is None


@pytest.mark.parametrize(("status", "is_final"), [(RunStatus.NONZERO_EXIT, True), (RunStatus.WALL_CLOCK, False)])
async def test_a_failed_build_gives_no_package_and_only_its_own_error_is_remembered(files, status, is_final):
    with pytest.raises(QuorateError, match="could not be built"):
        await build_unless_failed(make_builder(files, replace(SAME, status=status)), RECIPE)
    assert has_failed(RECIPE) == is_final


@pytest.mark.parametrize(
    "change",
    [
        {"edition": "another"},
        {"source": replace(SOURCE, sha256=bytes(32))},
        {"source": replace(SOURCE, package="other")},
        {"source": replace(SOURCE, folder="inner")},
        {"environment": EnvironmentLock(conda=(BUILD.result,), wheels=())},
    ],
)
def test_each_recipe_has_its_own_entry(change):
    assert RECIPE._replace(**change).entry_name != RECIPE.entry_name


@pytest.mark.parametrize(
    "change",
    [
        {"package": "../a"},
        {"version": "1/a"},
        {"reference": "a"},
        {"folder": ".."},
        {"size_bytes": SOURCE_BYTES_MAX + 1},
    ],
    ids=min,
)
def test_a_source_with_an_unsafe_field_is_refused(change):
    with pytest.raises(InvalidField):
        SourceArchive(**asdict(SOURCE) | change)


@pytest.mark.parametrize("builds", [(BUILD, BUILD), (replace(BUILD, needs=("r-fit",)),)], ids=["twice", "needs itself"])
def test_a_lock_that_cannot_be_built_is_refused(builds):
    with pytest.raises(InvalidField):
        SourceLock(**asdict(LOCK) | {"builds": builds})
