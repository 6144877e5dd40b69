"""An unchanged step is skipped, and a run that skips gives the bytes of a run from scratch."""

import json
import os
import random
import shutil
from pathlib import Path

import pytest
from tests.support.long_mode import FRESH, sample
from tests.support.programs.projects import (
    BUNDLE,
    fix_clock,
    keep_records_in,
    list_skipped,
    open_author,
    read_bundle,
    read_field,
)
from tests.support.programs.scripts import write

from quorate.execute.native.edition_starter import settings_of
from quorate.execute.native.engine import NativeScripts
from quorate.model.runs.run_settings import SEPARATE_STEPS_FILE

pytestmark = pytest.mark.slow

STEPS = ["gather.py", "scale.py", "show.py"]
SAVE = "run --save gather.py --then scale.py --then show.py"
PROJECT = {
    "gather.py": """\
import glob, sys
total = sum(int(open(path).read()) for path in glob.glob("nests/*.csv"))
open("total.txt", "w").write(str(total))
print("gathered", total)
print("a warning", file=sys.stderr)
""",
    "scale.py": """\
import os
factor = int(open("factor.txt").read()) if os.path.exists("factor.txt") else 1
open("scaled.txt", "w").write(str(factor * int(open("total.txt").read())))
""",
    "show.py": "print('result', open('scaled.txt').read())\n",
    "nests/a.csv": "3",
}


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


def test_only_the_steps_that_a_change_reaches_run_again(author):
    def run_after(files):
        write(files)
        done = author.run()
        return [step for step in STEPS if step not in list_skipped(done)], done.out.split()[-1]

    write(PROJECT)
    assert list_skipped(author.run(SAVE)) == []
    assert run_after({}) == ([], "3")
    assert run_after({"gather.py": "# A comment.\n" + PROJECT["gather.py"]}) == (["gather.py"], "3")
    assert run_after({"show.py": "print(open('scaled.txt').read() + '!')"}) == (["show.py"], "3!")
    assert run_after({"nests/b.txt": "50", "diary.txt": "unread"}) == ([], "3!")
    assert run_after({"nests/b.csv": "4"}) == (STEPS, "7!")
    assert run_after({"factor.txt": "2"}) == (STEPS[1:], "14!")
    before = os.stat("factor.txt")
    write({"factor.txt": "3"})
    os.utime("factor.txt", ns=(before.st_atime_ns, before.st_mtime_ns))
    assert run_after({}) == (STEPS[1:], "21!")
    os.remove("nests/a.csv")
    assert run_after({}) == (STEPS, "12!")


def test_a_skipped_step_shows_its_output_and_restores_its_files_and_force_runs_it(author):
    write(PROJECT)
    first = author.run(SAVE)
    os.remove("total.txt")
    again = author.run()
    assert (list_skipped(again), again.out, again.err.count("a warning")) == (STEPS, first.out, 1)
    assert Path("total.txt").read_text() == "3"
    forced = author.run("run --force")
    assert (list_skipped(forced), forced.out) == ([], first.out)


@pytest.fixture
def count_sandboxes(monkeypatch):
    """A function that returns how often each step has run since its last call."""
    started = []
    real = NativeScripts.run

    async def run(engine, task):
        steps = settings_of(task.workspace).steps
        started.extend(step.path for step in steps if len(steps) == 1)
        return await real(engine, task)

    def count():
        counts = [started.count(step) for step in STEPS]
        started.clear()
        return counts

    monkeypatch.setattr(NativeScripts, "run", run)
    return count


def test_a_confirmed_step_is_not_confirmed_again(author, count_sandboxes):
    write(PROJECT)
    author.run(f"{SAVE} --file nests/a.csv")  # a named file needs no probe
    assert count_sandboxes() == [1, 1, 1]
    assert (list_skipped(author.run(f"publish {BUNDLE}")), count_sandboxes()) == (STEPS, [1, 1, 1])
    author.run(f"publish {BUNDLE}")
    assert count_sandboxes() == [0, 0, 0]
    write({"show.py": "open('report.txt', 'w').write('is ' + open('scaled.txt').read())"})
    edited = author.run(f"publish {BUNDLE}")
    assert count_sandboxes() == [0, 0, 2]
    assert read_field(edited, "changed") == "report.txt, stdout, since the last bundle"
    assert set(read_bundle("in/")) == {*PROJECT, SEPARATE_STEPS_FILE}
    write({"show.py": "import glob\nprint([open(name).read() for name in glob.glob('u*.txt')])", "unit.txt": "kg"})
    author.run(f"publish {BUNDLE}")
    assert set(read_bundle("in/")) == {*PROJECT, SEPARATE_STEPS_FILE, "unit.txt"}
    author.require_same_rerun()


def test_a_damaged_record_costs_only_a_run(author, tmp_path):
    write(PROJECT)
    first = author.run(SAVE)
    (record,) = (tmp_path / "cache" / "projects").iterdir()
    for path in record.iterdir():  # the stored output is still well-formed, but it is false
        path.write_bytes(path.read_bytes().replace(b"gathered 3", b"gathered 8").replace(b"result 3", b"result 8"))
    again = author.run()
    assert (list_skipped(again), again.out) == (["scale.py"], first.out)
    for path in record.iterdir():
        path.write_bytes(path.read_bytes()[:40])
    again = author.run()
    assert (list_skipped(again), again.out) == ([], first.out)
    assert sorted(os.listdir()) == sorted([*STEPS, "nests", "quorate.lock", "quorate.toml", "scaled.txt", "total.txt"])


def test_a_skipped_step_replaces_an_edited_result_which_undo_restores(author):
    write(PROJECT)
    author.run(SAVE)
    result = Path("scaled.txt").read_text()
    write({"scaled.txt": "corrected by hand"})
    assert "your scaled.txt differs from the result" in author.run().err
    assert Path("scaled.txt").read_text() == result
    author.run("undo")
    assert Path("scaled.txt").read_text() == "corrected by hand"


PLACES = ("a.txt", "b.txt", "nests/a.csv", "nests/b.csv", "nests/c.txt", "nests/deep/d.csv")
RESULTS = ("one.out", "two.out", "made/three.out")
PRELUDE = """\
import glob, os, pathlib, random, time
def read(path):
    try:
        return open(path).read()
    except OSError:
        return "none"
def save(path):
    os.makedirs(os.path.dirname(path) or ".", exist_ok=True)
    pathlib.Path(path).write_text(repr(seen))
seen = []
"""
LOOKS = (
    "seen.append(read({place!r}))",
    "seen.append(read({result!r}))",
    "seen.append(os.path.exists({place!r}))",
    "seen.append(os.path.exists({result!r}))",
    "seen.append(os.path.isfile({place!r}) and os.path.getsize({place!r}))",
    "seen.append(os.path.isdir('nests/deep'))",
    "seen.append(glob.glob('nests/*.csv'))",
    "seen.append(sorted(map(str, pathlib.Path().rglob('*.csv'))))",
    "seen.append(os.path.isdir('nests') and os.listdir('nests'))",
    "seen.append(os.popen('cat {place} 2>&1; echo nests/*.txt').read())",
    "seen.append([(one.name, one.stat().st_size) for one in os.scandir('nests')] if os.path.isdir('nests') else 0)",
    "seen.append(list(os.walk('nests')))",
    "seen.append(os.popen('ls nests 2>&1; test -s {place} && echo filled').read())",
    "seen.append((random.random(), time.time(), os.getpid()))",
    "os.path.exists({place!r}) and os.remove({place!r})",
)


def draw_script(rng, number):
    lines = [rng.choice(LOOKS).format(place=rng.choice(PLACES), result=rng.choice(RESULTS)) for _ in range(3)]
    return "\n".join([PRELUDE, *lines, f"save({RESULTS[number]!r})" if rng.random() < 0.8 else "", "print(seen)\n"])


def edit_at_random(rng):
    """Change one script or data file, and return what was done."""
    number = rng.randrange(len(STEPS))
    place = Path(rng.choice(PLACES))
    kind = rng.choice(["script", "comment", "data", "data", "data", "result"])
    if kind == "script":
        write({STEPS[number]: draw_script(rng, number)})
    elif kind == "comment":
        write({STEPS[number]: Path(STEPS[number]).read_text() + "# A comment.\n"})
    elif kind == "result":
        Path(RESULTS[number]).unlink(missing_ok=True)
    elif place.exists() and rng.random() < 0.5:
        place.unlink()
    else:
        write({place: str(rng.randrange(200))})
    return kind, place if kind == "data" else number


def run_for_bytes(author):
    answer = json.loads(author.run("run --json").out)
    places = {file["path"]: Path(file["place"]) for file in answer["files"]}
    return answer["output"], {path: place.exists() and place.read_bytes() for path, place in places.items()}


def run_from_scratch(author, folder):
    """Run a copy without results and without a record. It has the project's path, which a step can see."""
    project = Path.cwd()
    project.rename(folder)
    shutil.copytree(folder, project, ignore=shutil.ignore_patterns("*.out", "made"))
    os.chdir(project)
    with pytest.MonkeyPatch.context() as patch:
        keep_records_in(folder.with_suffix(".cache"), patch)
        found = run_for_bytes(author)
    shutil.rmtree(project)
    folder.rename(project)
    os.chdir(project)
    return found


def test_after_random_edits_skipping_gives_the_bytes_of_a_run_from_scratch(author, tmp_path):
    rng = random.Random(FRESH)
    write({step: draw_script(rng, number) for number, step in enumerate(STEPS)})
    write(dict.fromkeys(rng.sample(PLACES, 3), "1"))
    fix_clock()
    author.run(SAVE.replace("--save", "--save --seed 0"))
    edits = []
    for number in range(sample(5, large=40)):
        edits += [edit_at_random(rng) for _ in range(rng.randint(1, 2))]
        expected = run_from_scratch(author, tmp_path / f"aside-{number}")  # first, because a step may delete its input
        assert run_for_bytes(author) == expected, edits
    author.run()
    assert list_skipped(author.run()) == STEPS
