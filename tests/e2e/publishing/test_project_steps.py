"""Each step of a project has its own sandbox, seed and clock. A reader gets what one step leaves for the next."""

import os
from pathlib import Path

import pytest
from tests.support.programs.projects import fix_clock, list_skipped, open_author, read_bundle
from tests.support.programs.scripts import write

pytestmark = pytest.mark.slow

DRAW = "import os, random, time\nprint(random.random(), os.urandom(4).hex(), time.time(), os.getpid())\n"
LARGE_BYTES = 65 * 2**20


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


def test_each_step_has_its_own_seed_and_clock_which_an_edit_of_another_leaves_alone(author):
    write({"a.py": DRAW, "b.py": DRAW})
    fix_clock()
    lines = author.run("run --save --seed 0 --allow known-seed a.py --then b.py --then b.py").out.splitlines()
    assert [len({line.split()[column] for line in lines}) for column in range(3)] == [3, 3, 3]
    further = "random.random(), open('/dev/urandom', 'rb').read(9), time.sleep(5), os.system(':')"
    write({"a.py": f"import os, random, time\n{further}\n{DRAW}"})
    edited = author.run("run --force --allow known-seed").out.splitlines()
    assert (edited[0] != lines[0], edited[1:]) == (True, lines[1:])
    reseeded = author.run("run --seed 5 --allow known-seed").out.splitlines()
    assert not {line.split()[0] for line in reseeded} & {line.split()[0] for line in edited}


def test_a_single_script_with_a_seed_draws_the_numbers_of_any_other_run(author):
    write({"a.py": "import random\nprint(random.random())"})
    assert author.run("run --save --seed 7 a.py").out == author.run("run --here --runtime native --seed 7 a.py").out


HANDOVERS = {
    "empty directories and a removed input": (
        "os.makedirs('plots/small'); os.remove('raw/a.txt')",
        "print(os.listdir('plots'), os.listdir('raw'))",
        "['small'] []",
    ),
    "a renamed input and directory": (
        "os.rename('eggs.txt', 'kept.txt'); os.rename('raw', 'done')",
        "print(os.path.exists('eggs.txt'), os.path.exists('raw'), open('kept.txt').read(), open('done/a.txt').read())",
        "False False 4 5",
    ),
    "an extended input and an executable": (
        "open('eggs.txt', 'a').write('2'); open('tool', 'w').write('cat eggs.txt; echo'); os.chmod('tool', 0o755)",
        "os.system('./tool')",
        "42",
    ),
    "a file in /tmp": ("open('/tmp/note', 'w').write('6')", "print(open('/tmp/note').read())", "6"),
    "a link": ("os.symlink('eggs.txt', 'link')", "print(open('link').read()); os.remove('link')", "4"),
}


@pytest.mark.parametrize("kind", HANDOVERS)
def test_the_next_step_and_a_reader_find_what_a_step_has_left(kind, author):
    first, second, printed = HANDOVERS[kind]
    write({"a.py": f"import os\n{first}", "b.py": f"import os\n{second}", "eggs.txt": "4", "raw/a.txt": "5"})
    author.publish("a.py --then b.py")
    assert read_bundle()["stdout"].decode() == f"{printed}\n"
    if "remove('raw" in first or "rename" in first or "'eggs.txt', 'a'" in first:
        author.run("undo")
    assert (Path("eggs.txt").read_text(), Path("raw/a.txt").read_text()) == ("4", "5")
    author.require_same_rerun()


def test_a_published_project_can_gain_and_lose_a_step(author):
    write({"a.py": "print(1)", "b.py": "print(2)", "c.py": "print(3)"})
    for steps, printed in {"a.py": b"1\n", "b.py --then c.py": b"2\n3\n", "c.py": b"3\n"}.items():
        author.publish(steps)
        assert read_bundle()["stdout"] == printed


def test_a_result_that_a_later_step_removes_is_no_output(author):
    write({"a.py": "open('draft.txt', 'w').write('1')", "b.py": "import os\nos.rename('draft.txt', 'final.txt')"})
    author.publish("a.py --then b.py")
    assert (read_bundle("out/"), Path("draft.txt").exists()) == ({"final.txt": b"1"}, False)
    author.require_same_rerun()


def test_a_large_intermediate_result_is_passed_on_skipped_and_computed_again_if_it_is_gone(author):
    show = "import os\nprint(os.path.getsize('grid.bin'), open('grid.bin', 'rb').read(2))"
    write({"a.py": f"open('grid.bin', 'wb').write(b'ab' + bytes({LARGE_BYTES - 2}))", "b.py": show})
    printed = f"{LARGE_BYTES} b'ab'\n"
    assert author.run("run --save a.py --then b.py").out == printed
    write({"b.py": f"{show}  # edited"})
    done = author.run("publish ../paper.zip")
    assert (list_skipped(done), done.out, os.path.getsize("grid.bin")) == (["a.py"], printed, LARGE_BYTES)
    author.require_same_rerun()
    os.remove("grid.bin")
    done = author.run()
    assert ("a.py" in list_skipped(done), done.out, os.path.getsize("grid.bin")) == (False, printed, LARGE_BYTES)
    assert sorted(os.listdir()) == ["a.py", "b.py", "grid.bin", "quorate.lock", "quorate.toml"]
    for path in (Path("grid.bin"), *Path("../paper.large").iterdir()):
        path.unlink()


def test_a_failed_step_ends_the_run_and_is_not_skipped_next_time(author):
    write({"a.py": "print('a')", "b.py": "raise SystemExit(3)", "c.py": "print('c')"})
    done = author.attempt("run --save a.py --then b.py --then c.py")
    assert (done.code, done.out, "step 2 of 3 (b.py) failed with exit code 3" in done.err) == (51, "a\n", True), done
    done = author.attempt("run")
    assert (done.code, list_skipped(done)) == (51, ["a.py"])
