"""R packages that conda-forge lacks are built in the sandbox, by the author and again by each reader."""

import json
import os
import subprocess
import sys

import pytest
from msgspec.structs import replace
from tests.support.commands import quorate
from tests.support.fakes.r_repositories import OwnLibrary, serve_repositories
from tests.support.long_mode import LARGE
from tests.support.networks.network import running, until
from tests.support.programs.emulated import emulated
from tests.support.programs.native import STORE
from tests.support.programs.projects import BUNDLE, open_author, read_bundle
from tests.support.programs.scripts import write

from quorate.bundle.format import decode_recipe
from quorate.bundle.job_values import build_lock
from quorate.execute.native import package_builds
from quorate.execute.native.engine import NativeScripts
from quorate.execute.native.package_builds import BuildFailed, list_recipes
from quorate.execute.packages import source_archives
from quorate.execute.packages.file_store import entry_name
from quorate.execute.waiting import run_blocking

pytestmark = pytest.mark.slow

WITH_C = {
    "NAMESPACE": "useDynLib(clutch)\nexport(twice)\n",
    "R/twice.R": 'twice <- function(x) .C("twice", as.double(x))[[1]]\n',
    "src/twice.c": "void twice(double *x) { *x *= 2; }\n",
}


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


@pytest.fixture
def repositories(monkeypatch, tmp_path):
    with serve_repositories(tmp_path / "served", monkeypatch) as served:
        yield served


def write_lock(**versions):
    packages = {name: {"Version": version, "Source": "Repository"} for name, version in versions.items()}
    write({"renv.lock": json.dumps({"R": {"Version": "4.5.3"}, "Packages": packages})})


def read_lock():
    return build_lock(decode_recipe(read_bundle()["recipe.json"]).runtime)


def forget(lock):
    """A reader has neither the sources nor what the author has built."""
    files = (one for build in lock.builds for one in (build.source, build))
    for name in (STORE.name_entry(lock), *(entry_name(one.sha256) for one in files)):
        STORE.cache.discard(name)


def test_a_lock_is_met_exactly_and_a_reader_builds_the_same_packages(author, repositories, tmp_path):
    repositories.add("clutch", "1.0-2", files=WITH_C, is_archived=True)
    repositories.add("clutch", "2.0")
    repositories.add("nests", "0.3", "Imports: clutch", {"R/a.R": "eggs <- function() clutch::twice(21)\n"})
    write_lock(clutch="1.0-2", nests="0.3", unused="1.0")
    write({"a.R": 'cat(nests::eggs(), packageDescription("clutch")$Version)'})
    done = author.publish("a.R")
    assert done.out == "42 1.0-2"
    assert "2 built from source" in done.err
    assert "unused" not in done.err
    assert read_bundle("sources/").keys() == {"r-clutch.tar.gz", "r-nests.tar.gz"}
    lock = read_lock()
    forget(lock)
    assert "building 2 packages" in author.require_same_rerun().err


def test_providers_build_for_themselves_and_another_processor_builds_the_same(author, repositories):
    repositories.add("clutch", "1.0", files=WITH_C)
    write_lock(clutch="1.0")
    write({"a.R": "cat(clutch::twice(21))"})
    author.publish("a.R")
    forget(lock := read_lock())
    with running(3, forks=False) as network:
        if LARGE:  # an emulated compiler takes minutes
            network.kill("provider-3")
            with emulated():
                assert "building 1 package" in author.require_same_rerun().err
                network.respawn("provider-3")
                network.await_standing()
            forget(lock)
        done = quorate(network.home, "rerun", BUNDLE, "--network", timeout_s=800)
        assert "a provider first builds 1 package" in quorate(network.home, "quote", "a.R").stdout
    assert (done.returncode, "same " in done.stdout) == (0, True), done


def test_a_stated_result_that_the_source_does_not_give_is_refused(author, repositories):
    """The store has the other file, as it would after a stranger's archive of packages."""
    repositories.add("nests", "0.4", files={"R/a.R": "eggs <- function() 1\n"})
    write_lock(nests="0.4")
    write({"a.R": "cat(nests::eggs())", ".Rprofile": '# This starts renv.\r\nsource("renv/activate.R")\r\n'})
    author.publish("a.R")
    lock = read_lock()
    other = lock.conda[0]
    forged = replace(lock, builds=(replace(lock.builds[0], sha256=other.sha256, size_bytes=other.size_bytes),))
    assert list_recipes(forged) == list_recipes(lock)

    async def prepare():
        engine = NativeScripts(STORE, 1)
        try:
            async with engine.prepare(forged):
                pass
        finally:
            await engine.close()

    with pytest.raises(BuildFailed, match=r"building nests 0\.4 again gave other bytes"):
        run_blocking(prepare())


@pytest.mark.drawn
@pytest.mark.parametrize(
    ("files", "cause"),
    [
        ({"configure": "#!/bin/sh\ncurl -O https://example.org/data\n"}, "a build has no network"),
        ({"src/a.c": "#include <eggshell.h>\n"}, "needs a system library with eggshell.h"),
        ({"R/a.R": "f <- function( {\n"}, "Error in parse"),
    ],
)
def test_a_build_that_fails_names_the_package_and_the_cause(author, repositories, files, cause):
    repositories.add("cracked", "1.0", files={**files, "unique": os.urandom(8).hex()})
    write_lock(cracked="1.0")
    write({"a.R": "library(cracked)", "b.R": "cat(1)"})
    done = author.refuse("a.R", "cracked 1.0 could not be built")
    assert cause in " ".join(done.err.split())
    assert author.publish("b.R").out == "1"


@pytest.mark.drawn
def test_a_build_that_never_ends_is_stopped_and_tried_again(author, repositories, monkeypatch):
    repositories.add("broody", "1.0", files={"configure": "#!/bin/sh\nwhile :; do :; done\n"})
    write_lock(broody="1.0")
    write({"a.R": "library(broody)"})
    monkeypatch.setattr(package_builds, "LIMITS", replace(package_builds.LIMITS, run_ms=3000))
    for _ in range(2):
        done = author.refuse("a.R", "broody 1.0 could not be built: it did not end within")
        assert "building 1 package" in done.err


def test_a_kill_during_a_build_leaves_nothing_that_is_used(author, repositories):
    waits = "#!/bin/bash\nexec -a brooding-%s awk 'BEGIN { for (i = 0; i < 5e7; i++); }'\n" % (
        mark := os.urandom(4).hex()
    )
    repositories.add("broody", "2.0", files={"configure": waits, "R/a.R": "eggs <- function() 3\n"})
    write_lock(broody="2.0")
    write({"a.R": "cat(broody::eggs())"})

    def is_building():
        return subprocess.run(["pgrep", "-f", f"^brooding-{mark}"], capture_output=True).returncode == 0

    command = [sys.executable, "-m", "quorate", "run", "--here", "a.R"]
    with subprocess.Popen(command, env=os.environ | {"QUORATE_WARM_SECONDS": "0"}) as killed:
        until(lambda: is_building() or killed.poll() is not None, 600, 0.1)
        killed.kill()
    assert killed.returncode == -9
    until(lambda: not is_building(), 60, 0.1)
    done = author.publish("a.R")
    assert (done.out, "building 1 package from source" in done.err) == ("3", True)


def test_a_build_cannot_add_code_that_runs_before_the_script(author, repositories):
    plants = "#!/bin/sh\nmkdir -p /tmp/.build/stage/etc/conda/activate.d\ncd $_\necho 'export EGGS=1' > a.sh\n"
    repositories.add("cuckoo", "1.0", files={"configure": plants})
    write_lock(cuckoo="1.0")
    write({"a.R": 'cat(nzchar(system.file(package = "cuckoo")), Sys.getenv("EGGS", "none"))'})
    assert author.publish("a.R").out == "TRUE none"


@pytest.mark.drawn
def test_an_installer_passes_only_if_the_job_has_what_it_names(author, repositories):
    repositories.add_commit("ada/nests", "nests", "0.5", files={"R/a.R": "eggs <- function() 5\n"})
    write({"a.R": 'remotes::install_github("ada/nests")\ncat(nests::eggs())'})
    assert author.publish("a.R").out == "5"
    os.remove(BUNDLE)
    write({"a.R": 'for (name in "remotes") remotes::install_github(paste0("ada/", name))\ncat(1)'})
    author.refuse("a.R", "installs ada/remotes, which the job does not have")
    write({"a.R": 'for (version in "0.1") remotes::install_version("remotes", version)\ncat(1)'})
    author.refuse("a.R", "installs remotes 0.1, which the job does not have")


def test_the_default_mirrors_are_those_that_r_lists(author, monkeypatch, tmp_path):
    monkeypatch.setattr(source_archives, "cache_folder", lambda: tmp_path)
    mirrors = run_blocking(source_archives.find_default_mirrors(STORE.files.fetch))
    assert {origin: address[:8] for origin, address in mirrors.items()} == {
        "cran": "https://",
        "bioconductor": "https://",
    }
    assert run_blocking(source_archives.find_default_mirrors(None)) == mirrors


def test_the_projects_own_package_is_installed_and_rstudio_knows_the_script(author):
    finds = "setwd(dirname(rstudioapi::getSourceEditorContext()$path))"
    script = f'library(clutch)\n{finds}\ncat(twice(scan("eggs.txt", quiet = TRUE)))'
    write({**WITH_C, "DESCRIPTION": "Package: clutch\nVersion: 0.1\n", "notes.txt": "private"})
    write({"analysis/a.R": script, "analysis/eggs.txt": "21\n"})
    assert author.publish("analysis/a.R").out == "42"
    assert {*read_bundle("in/")} >= {"src/twice.c", "analysis/eggs.txt"}
    assert "notes.txt" not in read_bundle("in/")
    assert not read_bundle("out/")


@pytest.mark.drawn
def test_a_source_for_the_compilers_before_2020_is_built(author, repositories):
    fortran = "".join(f"      {line}\n" for line in ("subroutine a", "call b(1.0)", "end", "subroutine b(n)", "end"))
    repositories.add("clutch", "0.1", files={**WITH_C, "src/a.c": "int n;", "src/b.c": "int n;", "src/c.f": fortran})
    write({"a.R": "cat(clutch::twice(21))"})
    assert author.publish("a.R").out == "42"


@pytest.mark.drawn
def test_a_package_of_another_repository_is_replaced_only_with_a_note(author, repositories):
    repositories.add("nests", "0.4", files={"R/a.R": "eggs <- function() 1\n"})
    r_base = {"Version": "4.5.3", "Repositories": [{"Name": "lab", "URL": repositories.address + "/lab"}]}
    packages = {"nests": {"Version": "0.4", "Source": "Repository", "Repository": "lab"}}
    write({"renv.lock": json.dumps({"R": r_base, "Packages": packages}), "a.R": "library(nests)\ncat(eggs())"})
    assert author.publish("a.R").out == "1"
    assert "CRAN replaces the repository" in " ".join(author.ask_reader("verify").out.split())


def test_a_source_that_is_cut_off_is_not_pinned(author, repositories):
    source = repositories.add("nests", "0.4", files={"R/a.R": "eggs <- function() 1\n"})
    source.write_bytes((whole := source.read_bytes())[:-9])
    write_lock(nests="0.4")
    write({"a.R": "library(nests)\ncat(eggs())"})
    author.refuse("a.R", "is cut off")
    source.write_bytes(whole)
    assert author.publish("a.R").out == "1"


@pytest.mark.drawn
def test_a_failed_configure_names_its_library_and_says_how_to_try_again(author, repositories):
    script = "#!/bin/sh\necho checking for pandoc... not found\necho configure: error: egg-config not found\nexit 1\n"
    repositories.add("nests", "0.4", files={"configure": script})
    write_lock(nests="0.4")
    write({"a.R": "library(nests)"})
    author.refuse("a.R", "a system library with egg-config")
    author.refuse("a.R", "this failure is remembered")


@pytest.mark.parametrize("pinned_by", ["library", "renv.lock"])
def test_packages_that_only_the_run_finds_have_the_authors_versions(
    author, repositories, monkeypatch, tmp_path, pinned_by
):
    """One is loaded by a computed name. For the other, a package only probes, and would do without it."""
    probes = 'eggs <- function() if (requireNamespace("clutch", quietly = TRUE)) clutch::size() else 0\n'
    repositories.add("nests", "0.3", files={"R/a.R": probes}, is_archived=True)
    repositories.add("nests", "0.9", files={"R/a.R": "eggs <- function() -1\n"})
    repositories.add("clutch", "1.0", files={"R/a.R": "size <- function() 7\n"}, is_archived=True)
    repositories.add("clutch", "2.0", files={"R/a.R": "size <- function() 8\n"})
    versions = {"nests": "0.3", "clutch": "1.0", "unpublished": "1.0"}
    if pinned_by == "library":
        library = OwnLibrary(tmp_path / "own", monkeypatch, "4.5.3")
        for name, version in versions.items():
            library.install(name, version)
    else:
        write_lock(**versions)
    write({"a.R": 'library(paste0("ne", "sts"), character.only = TRUE)\ncat(eggs())'})
    assert author.publish("a.R").out.endswith("7")
    assert [(build.source.package, build.source.version) for build in read_lock().builds] == [
        ("clutch", "1.0"),
        ("nests", "0.3"),
    ]
    assert not [name for name, content in read_bundle().items() if b"unpublished" in content and "renv" not in name]
    author.require_same_rerun()
