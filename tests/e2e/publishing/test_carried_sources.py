"""A bundle carries the sources that it builds, so it reruns after their servers have changed them or have gone."""

import json
import os
import shutil
from pathlib import Path

import pytest
from tests.e2e.runtimes.test_own_python_packages import IN_C
from tests.e2e.runtimes.test_source_packages import forget, read_lock, write_lock
from tests.support.fakes.loopback_index import LoopbackIndex
from tests.support.fakes.r_repositories import pack_source, serve_repositories
from tests.support.programs.native import STORE
from tests.support.programs.projects import BUNDLE, open_author, read_bundle
from tests.support.programs.scripts import write

pytestmark = pytest.mark.slow

EGGS = {"R/a.R": "eggs <- function() 17\n"}
DOUBT = "only its author vouches for them: roost 0.7"


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


@pytest.fixture
def repositories(monkeypatch, tmp_path):
    with serve_repositories(tmp_path / "served", monkeypatch) as served:
        yield served


def flatten(text):
    return " ".join(text.split())


def test_a_reader_and_the_author_do_without_the_server(author, repositories):
    served = repositories.add("roost", "0.7", files=EGGS | {"unique": os.urandom(8).hex()})
    original = served.read_bytes()
    write_lock(roost="0.7")
    write({"a.R": "cat(roost::eggs())"})
    author.run("run --save a.R")
    assert "the sources of 1 package" in flatten(author.run(f"publish {BUNDLE}").err)
    assert read_bundle("sources/") == {"r-roost.tar.gz": original}
    assert json.loads(read_bundle()["recipe.json"])["format"] == "quorate bundle 4"
    shown = flatten(author.ask_reader("verify").out)
    assert "carried roost 0.7: the author's copies in sources/" in shown
    assert "built said to be from CRAN: roost 0.7" in shown
    lock = read_lock()
    source = lock.builds[0].source

    forget(lock)
    assert DOUBT not in flatten(author.require_same_rerun().err)
    assert STORE.files.is_confirmed(source)

    forget(lock)
    served.write_bytes(pack_source("roost", "0.7", "Repository: RSPM", {"R/a.R": "eggs <- function() 18\n"}))
    changed = flatten(author.attempt("run --force").err)
    assert "CRAN serves other bytes than the locked ones" in changed
    assert "rerun a bundle that contains this source" in changed
    assert f"{DOUBT} (CRAN serves other bytes than the locked ones)" in flatten(author.require_same_rerun().err)
    assert not STORE.files.is_confirmed(source)
    assert not STORE.files.is_public(source.sha256)
    assert author.run("run --force").out == "17"

    forget(lock)
    shutil.rmtree(repositories.top)
    write({"a.R": "cat(roost::eggs() + 2)"})
    assert author.run(f"publish {BUNDLE}").out == "19"
    assert read_bundle("sources/") == {"r-roost.tar.gz": original}
    forget(lock)
    done = author.ask_reader("rerun", "--json --report page.html")
    assert f"{DOUBT} (CRAN does not have the file)" in flatten(done.err)
    assert (done.code, json.loads(done.out)["unconfirmed_sources"]) == (0, ["roost"])
    assert "their origins have not confirmed" in Path("../elsewhere/page.html").read_text()


def test_a_source_with_withheld_data_stays_a_hash_and_a_reader_needs_its_server(author, repositories):
    table = "name,weight\n" + "".join(f"hen{number}-{number * 7919},{1000 + number * 37}.25\n" for number in range(30))
    served = repositories.add("roost", "0.8", files=EGGS | {"inst/hens.csv": table})
    write_lock(roost="0.8")
    write({"a.R": 'cat(roost::eggs() + nrow(read.csv("hens.csv")))', "hens.csv": table})
    done = author.publish("--withhold hens.csv --disclose stdout a.R")
    assert done.out == "47"
    assert "only the hashes of these sources: roost 0.8 (withheld data is repeated there)" in flatten(done.err)
    assert not read_bundle("sources/")
    assert json.loads(read_bundle()["recipe.json"])["format"] == "quorate bundle 4"  # which withholds the seeds too
    forget(read_lock())
    served.write_bytes(served.read_bytes() + b"x")
    stopped = author.ask_reader("rerun", f"--file hens.csv={Path.cwd()}/hens.csv --opening ../paper.opening")
    assert stopped.code
    assert "could not be downloaded: CRAN serves other bytes" in flatten(stopped.err)


def test_a_source_for_python_is_built_after_its_index_has_removed_it(author, monkeypatch):
    setup = """from setuptools import Extension, setup
setup(name="quorate-test-kit", version="1.3", packages=["kit"], package_dir={"": "src"},
      ext_modules=[Extension("kit._sum", ["src/kit/sum.c"])])
"""
    files = {path: IN_C[path] for path in ("src/kit/__init__.py", "src/kit/sum.c")}
    files |= {"setup.py": setup, "PKG-INFO": "Metadata-Version: 1.0\nName: quorate-test-kit\nLicense: BSD\n"}
    content = pack_source("quorate-test-kit-1.3", "1.3", files=files | {"unique": os.urandom(8).hex()})
    write({"requirements.txt": "quorate-test-kit==1.3\n", "a.py": "import kit\nkit.main()"})
    monkeypatch.setenv("QUORATE_PUBLIC_PACKAGES", "quorate-test-kit")
    with LoopbackIndex().serving() as served:
        monkeypatch.setenv("PIP_EXTRA_INDEX_URL", served.address)
        served.only = "quorate-test-kit"
        served.files["quorate-test-kit-1.3.tar.gz"] = content
        assert author.publish("a.py").out == "42\n"
        assert read_bundle("sources/") == {"pypi-quorate-test-kit.tar.gz": content}
        forget(read_lock())
        served.files.clear()
        assert "vouches for them: quorate-test-kit 1.3" in flatten(author.require_same_rerun().err)
