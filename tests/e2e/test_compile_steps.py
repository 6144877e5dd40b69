"""Code that one step has compiled is kept for the next, and never changes a result."""

import shutil
from pathlib import Path

import pytest
from tests.support.projects import BUNDLE, list_skipped, open_author
from tests.support.scripts import write

pytestmark = pytest.mark.slow

KERNEL = """import numba
from settings import FACTOR
@numba.njit(cache=True)
def scale(value):
    return value * FACTOR + 0
"""
PROJECT = {
    "settings.py": "FACTOR = 2",
    "kernel.py": KERNEL,
    "compile.py": "from kernel import scale\nscale(1)",
    "analysis.py": "from kernel import scale\nprint(scale(21), len(scale.stats.cache_hits))",
}


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        write(PROJECT)
        assert opened.run("run --save --env NUMBA_CACHE_DIR=compiled compile.py --then analysis.py").out == "42 1\n"
        yield opened


def test_a_warm_run_has_the_bytes_of_a_readers_cold_run(author):
    write({"analysis.py": PROJECT["analysis.py"] + "\nimport random, time\nprint(random.random(), time.time_ns())"})
    warm = author.run()
    assert (list_skipped(warm), warm.out[:5]) == (["compile.py"], "42 1\n")
    author.run(f"publish {BUNDLE}")
    author.require_same_rerun()


def test_an_edit_that_numba_would_not_notice_is_compiled(author):
    write({"settings.py": "FACTOR = 3"})
    assert author.run().out == "63 1\n"
    write({"kernel.py": KERNEL.replace("+ 0", "+ 1")})
    assert author.run().out == "64 1\n"


def test_damaged_or_lost_compiled_files_change_nothing(author):
    (code,) = Path("compiled").rglob("*.nbc")
    code.write_bytes(b"damaged")
    write({"analysis.py": PROJECT["analysis.py"].replace("21", "22")})
    assert author.run().out == "44 1\n"
    shutil.rmtree("compiled")
    write({"analysis.py": PROJECT["analysis.py"].replace("21", "23")})
    assert author.run().out == "46 1\n"


def test_compiled_files_that_came_with_a_copy_of_the_project_are_not_used(author, monkeypatch):
    monkeypatch.chdir(shutil.copytree(".", "../copy"))
    write({"settings.py": "FACTOR = 3"})
    assert author.run().out == "63 1\n"
