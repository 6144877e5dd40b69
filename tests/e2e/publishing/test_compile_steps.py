"""Code that one step has compiled is kept for the next, and is compiled again when its source changes."""

import os
import shutil
import time
from pathlib import Path

import pytest
from tests.support.programs.projects import BUNDLE, list_skipped, open_author, read_bundle
from tests.support.programs.scripts import write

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
    "compile.py": "import shutil\nshutil.rmtree('compiled', ignore_errors=True)\nfrom kernel import scale\nscale(1)",
    "analysis.py": "from kernel import scale\nprint(scale(21), len(scale.stats.cache_hits))",
}


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


@pytest.fixture
def compiled(author):
    write(PROJECT)
    assert author.run("run --save --env NUMBA_CACHE_DIR=compiled compile.py --then analysis.py").out == "42 1\n"


def test_a_warm_run_has_the_bytes_of_a_readers_cold_run(compiled, author):
    write({"analysis.py": PROJECT["analysis.py"] + "\nimport random, time\nprint(random.random(), time.time_ns())"})
    warm = author.run()
    assert (list_skipped(warm), warm.out[:5]) == (["compile.py"], "42 1\n")
    author.run(f"publish {BUNDLE}")
    author.require_same_rerun()


def test_an_edit_that_numba_would_not_notice_is_compiled(compiled, author):
    write({"settings.py": "FACTOR = 3"})
    assert author.run().out == "63 1\n"
    write({"kernel.py": KERNEL.replace("+ 0", "+ 1")})
    assert author.run().out == "64 1\n"


def test_damaged_or_lost_compiled_files_change_nothing(compiled, author):
    (code,) = Path("compiled").rglob("*.nbc")
    code.write_bytes(b"damaged")
    write({"analysis.py": PROJECT["analysis.py"].replace("21", "22")})
    assert author.run().out == "44 1\n"
    shutil.rmtree("compiled")
    write({"analysis.py": PROJECT["analysis.py"].replace("21", "23")})
    assert author.run().out == "46 1\n"


def test_compiled_files_of_unknown_origin_are_not_used(compiled, author):
    shutil.rmtree("../cache")
    write({"settings.py": "FACTOR = 3"})
    assert author.run().out == "63 1\n"


def test_compiled_files_beside_withheld_data_need_a_decision(author):
    write(PROJECT | {"settings.py": "FACTOR = int(open('raw.txt').read())", "raw.txt": "73519"})
    steps = "--withhold raw.txt --env NUMBA_CACHE_DIR=compiled compile.py --then analysis.py"
    author.refuse(steps, "add --withhold compiled; to publish, add --disclose compiled")
    author.publish(f"--disclose compiled {steps}")
    assert read_bundle("out/compiled/")
    author.publish(f"--withhold compiled {steps}")
    assert not read_bundle("out/compiled/")
    again = author.publish(f"--disclose compiled {steps}")
    assert not read_bundle("out/compiled/"), "a withheld directory stays so until quorate.toml is edited"
    assert "\nprivate  compiled/" in again.err


def write_stale_program(condition):
    build = "open('model', 'w').write('#!/bin/sh\\necho ' + open('source.txt').read())"
    write({"model": "#!/bin/sh\necho 9", "source.txt": "50", "use.py": "print(open('model').read().split()[-1])"})
    write({"build.py": f"from os.path import exists, getmtime\nif {condition}:\n    {build}"})


def test_an_old_program_that_its_step_only_tests_for_is_not_published(author):
    write_stale_program("not exists('model')")
    author.refuse("build.py --then use.py", "build.py uses model if it exists")


def test_files_that_are_newer_than_the_clock_keep_their_order_in_seconds(author):
    write_stale_program("int(getmtime('source.txt')) > int(getmtime('model'))")
    write({"environment.yml": "dependencies: [make]", "Makefile": "all:\n\t@python build.py && python use.py"})
    for name, ahead_s in (("model", 1000), ("source.txt", 2000)):
        os.utime(name, (time.time() + ahead_s,) * 2)
    assert author.run("run --save make").out == "50\n"
