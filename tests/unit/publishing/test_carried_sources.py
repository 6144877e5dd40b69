"""Which sources a bundle carries, and what a reader's machine makes of them."""

import io
import json
import zipfile

import pytest
from msgspec.structs import replace
from tests.support.fakes.r_repositories import pack_source
from tests.support.verification.bundle_specimens import with_source

from quorate.bundle.format import BuiltPackage, content_of, decode_recipe
from quorate.errors import MissingPackage
from quorate.execute.packages import index, pip, source_archives
from quorate.execute.packages.file_store import PackageFiles
from quorate.execute.packages.index import IndexSettings
from quorate.model.locks.source_lock import SourceArchive
from quorate.publishing import carried_sources, packages
from quorate.publishing.licenses import has_free_license
from quorate.publishing.recipe_runs import RecipeRun

MIRROR = "http://127.0.0.1:9/cran"
ROWS = [f"hen{number}-{number * 7919},{1000 + number * 37}.25\n" for number in range(30)]


@pytest.fixture
def files(monkeypatch, tmp_path):
    class Store:
        files = PackageFiles(tmp_path / "store")

    for module in (carried_sources, packages):
        monkeypatch.setattr(module, "NativeStore", Store)
    for name in ("NETRC", "RATTLER_AUTH_FILE"):
        monkeypatch.setenv(name, str(tmp_path / name))
    monkeypatch.setenv("QUORATE_CRAN_MIRROR", MIRROR)
    return Store.files


def make_run(archives):
    """Return a run that builds these archives. The name of one for Python is its file name."""
    builds = []
    for name, content in archives.items():
        place = ("pypi", name.partition("-")[0], "1.0", name) if "-" in name else ("cran", name, "1.0", "")
        builds.append(BuiltPackage(*place, "", content_of(content), (), content_of(b"built")))
    recipe = decode_recipe(with_source()["recipe.json"])
    runtime = replace(recipe.runtime, conda=(), tools=(), builds=tuple(builds))
    return RecipeRun(replace(recipe, runtime=runtime), {}, b"")


async def carry(files, archives, withheld=None):
    """Return the paths of the carried sources, and the notes."""
    run = make_run(archives)
    for source, content in zip(packages.list_sources(run.recipe), archives.values(), strict=True):
        await files.add_content(source, content)
    notes = []
    run = await carried_sources.carry_sources(run, withheld or {}, lambda label, line: notes.append(line))
    assert run.sources.keys() == {build.source.sha256 for build in run.recipe.carried_builds}
    return [build.carried_path for build in run.recipe.carried_builds], "\n".join(notes)


@pytest.mark.parametrize(
    ("metadata", "is_free"),
    [
        ("License: GPL (>= 2)", True),
        ("License: GPL-3 | file LICENSE", True),
        ("License: MIT + file LICENSE", True),
        ("License: BSD_3_clause +\n  file LICENCE", True),
        ("License: Apache License (== 2.0)", True),
        ("License: Artistic-2.0", True),
        ("License: CC BY 4.0", True),
        ("License: file LICENSE\nLicense_is_FOSS: yes", True),
        ("License: file LICENSE", False),
        ("License: CC BY-NC 4.0", False),
        ("License: ACM", False),
        ("License: GPL-2 for academic use only", False),
        ("License: GPL-3 + file LICENSE\nLicense_restricts_use: yes", False),
        ("Title: MIT", False),
    ],
)
def test_the_licence_of_an_r_package(metadata, is_free):
    source = SourceArchive("github", "roost", "1.0", f"ada/roost/{'c' * 40}", "pkg", bytes(32), 1)
    members = {"pkg/DESCRIPTION": metadata.encode(), "DESCRIPTION": b"License: MIT"}
    assert has_free_license(source, members) == is_free


@pytest.mark.parametrize(
    ("metadata", "is_free"),
    [
        ("License-Expression: (MIT OR Apache-2.0) AND GPL-3.0-or-later", True),
        ("License: UNKNOWN\nClassifier: License :: OSI Approved :: BSD License", True),
        ("License: GPLv3+", True),
        ("License: new BSD", True),
        ("License-Expression: MIT AND LicenseRef-Lab", False),
        ("License: MIT\nClassifier: Private :: Do Not Upload", False),
        ("License: All rights reserved", False),
        ("Name: kit\n\nLicense: MIT", False),
    ],
)
def test_the_licence_of_a_python_package(metadata, is_free):
    source = SourceArchive("pypi", "kit", "1.0", "kit-1.0.tar.gz", "", bytes(32), 1)
    assert has_free_license(source, {"PKG-INFO": metadata.encode()}) == is_free


async def test_the_smallest_sources_are_carried_up_to_the_limit_and_one_line_names_the_others(files, monkeypatch):
    archives = {
        "large": pack_source("large", "1.0", files={"table": "".join(ROWS)}),
        "small": pack_source("small", "1.0"),
        "closed": pack_source("closed", "1.0", "License: file LICENSE"),
        "broken": b"no archive",
    }
    total_bytes = len(archives["large"]) + len(archives["small"])
    monkeypatch.setattr(carried_sources, "SOURCES_BYTES_MAX", total_bytes)
    assert (await carry(files, archives))[0] == ["sources/r-large.tar.gz", "sources/r-small.tar.gz"]
    monkeypatch.setattr(carried_sources, "SOURCES_BYTES_MAX", total_bytes - 1)
    carried, note = await carry(files, archives)
    assert (carried, note.count("\n")) == (["sources/r-small.tar.gz"], 0)
    for words in ("large 1.0 (a bundle carries at most", "closed 1.0 (no free", "broken 1.0 (damaged", "--save-pack"):
        assert words in note


@pytest.mark.parametrize("place", ["address", "netrc", "rattler"])
async def test_a_source_from_a_server_with_a_login_stays_a_hash(files, monkeypatch, tmp_path, place):
    if place == "address":
        monkeypatch.setenv("QUORATE_CRAN_MIRROR", MIRROR.replace("//", "//ada:secret@"))
    elif place == "netrc":
        (tmp_path / "NETRC").write_text("machine 127.0.0.1 login ada password secret")
    else:
        (tmp_path / "RATTLER_AUTH_FILE").write_text(json.dumps({"127.0.0.1": {"BearerToken": "secret"}}))
    archives = {"roost": pack_source("roost", "1.0")}
    carried, note = await carry(files, archives)
    assert (carried, "may be private" in note, "secret" in note) == ([], True, False)
    monkeypatch.setenv("QUORATE_PUBLIC_PACKAGES", "roost")
    assert await carry(files, archives) == (["sources/r-roost.tar.gz"], "")


@pytest.mark.slow
@pytest.mark.parametrize("suffix", [".tar.gz", ".zip"])
async def test_a_source_for_python_is_carried_unless_an_extra_index_may_have_served_it(files, monkeypatch, suffix):
    indexes = ["http://127.0.0.1:9/simple"]

    async def read_settings(scratch):
        return IndexSettings(tuple(indexes), (), None)

    monkeypatch.setattr(index, "read_index_settings", read_settings)
    content = pack_source("kit", "1.0", files={"PKG-INFO": "License: MIT\n"})
    if suffix == ".zip":
        with zipfile.ZipFile(packed := io.BytesIO(), "w") as archive:
            archive.writestr("kit-1.0/PKG-INFO", "License: MIT\n")
        content = packed.getvalue()
    assert await carry(files, {f"kit-1.0{suffix}": content}) == ([f"sources/pypi-kit{suffix}"], "")
    indexes.append("http://127.0.0.1:9/lab")
    assert (await carry(files, {f"kit-1.0{suffix}": content}))[0] == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("withheld", "published"),
    [("name,weight\n" + "".join(ROWS), "".join(ROWS[5:20])), ("a short secret", "a short secret")],
    ids=["rows", "copy"],
)
async def test_a_source_that_repeats_withheld_data_stays_a_hash(files, withheld, published):
    archives = {"leaky": pack_source("leaky", "1.0", files={"inst/a": published}), "tight": pack_source("tight", "1.0")}
    carried, note = await carry(files, archives, {"hens.csv": withheld.encode()})
    assert carried == ["sources/r-tight.tar.gz"]
    assert "leaky 1.0 (withheld data is repeated there)" in note


async def test_a_silent_server_is_not_asked_for_each_source_and_confirms_none(files, monkeypatch):
    asked = []

    async def download(origin, paths, *_):
        asked.append(paths)
        return pip.NO_ANSWER

    monkeypatch.setattr(source_archives, "download", download)
    archives = {f"roost{number}": b"%d" % number for number in range(packages.DOWNLOADS_AT_ONCE + 3)}
    recipe = make_run(archives).recipe
    run = RecipeRun(recipe, {}, b"", sources={content_of(one).sha256: one for one in archives.values()})
    notes = []
    await packages.prepare_packages(run, None, notes.append)
    (note,) = notes
    assert "and 4 more (CRAN does not respond)" in note
    assert 0 < len(asked) <= packages.DOWNLOADS_AT_ONCE
    sources = packages.list_sources(recipe)
    assert [files.path(one.sha256).read_bytes() for one in sources] == list(archives.values())
    assert packages.list_unconfirmed_sources(run) == sources
    assert not any(files.is_public(one.sha256) for one in sources)


async def test_a_source_of_another_repository_is_private_and_only_its_author_can_rerun_it(files, monkeypatch):
    content = pack_source("roost", "1.0")
    run = make_run({"roost": content})
    runtime = run.recipe.runtime
    run = run.with_runtime(replace(runtime, builds=(replace(runtime.builds[0], origin="address"),)))
    with pytest.raises(MissingPackage, match="address is not published"):
        await packages.prepare_packages(run, None, print)
    await files.add_content(packages.list_sources(run.recipe)[0], content)
    await packages.prepare_packages(run, None, print)
    assert not (await carried_sources.carry_sources(run, {}, print)).sources
    monkeypatch.setenv("QUORATE_PUBLIC_PACKAGES", "roost")
    assert [*(await carried_sources.carry_sources(run, {}, print)).sources.values()] == [content]
