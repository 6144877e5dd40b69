"""Each step that runs gets a fresh seed, which is as secret as the project's most secret file."""

import contextlib
import json
import shutil
import tomllib
from pathlib import Path

import pytest
from tests.support.programs.projects import BUNDLE, list_skipped, open_author, read_bundle
from tests.support.programs.scripts import write

from quorate.publishing.projects.step_starts import COMMON_SEED

pytestmark = pytest.mark.slow
OPENING = Path(BUNDLE).with_suffix(".opening")
READ_AS_OWNER = f"--file eggs.txt=../work/eggs.txt --opening {OPENING}"
DRAW = 'import random\nprint(open("eggs.txt").read(), random.getrandbits(64))'
DRAW_UNSEEN = "cat eggs.txt; od -An -N8 -tx8 /dev/urandom"
COUNT = 'print(len(open("eggs.txt").read()))'
KEY = 'import secrets\nopen("drawn.txt", "w").write(secrets.token_hex(16))'


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as author:
        write({"eggs.txt": "4"})
        yield author


def read_recipe():
    return json.loads(read_bundle()["recipe.json"])


def read_settings():
    return read_recipe()["runtime"]["settings"]


def list_locked_seeds():
    return [entry["seed"] for entry in tomllib.loads(Path("quorate.lock").read_text()).get("start", {}).values()]


def enter_copy(name="copy"):
    return contextlib.chdir(shutil.copytree(".", f"../{name}"))


def test_a_step_keeps_its_numbers_only_while_it_is_skipped(author):
    write({"draw.py": DRAW, "later.py": "import random\nprint(random.getrandbits(64))"})
    first = author.run("run --save draw.py --then later.py").out.split()
    assert "seed" not in Path("quorate.toml").read_text()
    assert author.run().out.split() == first
    write({"eggs.txt": "5"})
    edited = author.run()
    assert list_skipped(edited) == ["later.py"]
    assert [new == old for new, old in zip(edited.out.split(), first, strict=True)] == [False, False, True]
    assert not {*author.run("run --force").out.split()[1:]} & {*edited.out.split(), *first}


def test_a_bundle_has_the_numbers_that_the_author_saw_and_gives_them_to_each_copy(author):
    write({"draw.py": DRAW, "later.sh": DRAW_UNSEEN})
    seen = author.run("run --save draw.py --then later.sh").out
    with enter_copy("before"):
        assert author.run().out != seen
    author.run(f"publish {BUNDLE}")
    settings = read_settings()
    assert (read_bundle()["stdout"].decode(), read_recipe()["format"]) == (seen, "quorate bundle 4")
    assert sorted(list_locked_seeds()) == sorted(
        [settings["seed"], *(start["seed"] for start in settings["later_starts"])]
    )
    author.require_same_rerun()
    with enter_copy():
        assert author.run().out == seen
        write({"eggs.txt": "5"})
        assert not {*author.run().out.split()} & {*seen.split()}


def test_a_published_seed_is_not_used_for_a_further_file(author):
    listing = 'import glob, random\nfor name in glob.glob("*.txt"): open(name).read()\nprint(random.getrandbits(64))'
    write({"draw.py": listing})
    seen = author.run("run --save draw.py").out
    author.run(f"publish {BUNDLE}")
    with enter_copy():
        write({"hens.txt": "2"})
        fresh = author.run().out.split()[-1]
        assert (fresh in seen, author.run().out.split(), list_locked_seeds()) == (False, [fresh], [])


def test_a_copy_of_a_published_project_gets_keys_of_its_own(author):
    write({"key.py": KEY})
    author.run("run --save key.py")
    author.run(f"publish {BUNDLE}")
    assert list_locked_seeds() == []
    with enter_copy():
        author.run()
        assert Path("drawn.txt").read_bytes() != read_bundle("out/")["drawn.txt"]


@pytest.mark.parametrize(("name", "code", "is_common"), [("count.py", COUNT, True), ("draw.sh", DRAW_UNSEEN, False)])
def test_only_results_that_depend_on_no_seed_get_the_common_one(author, name, code, is_common):
    write({name: code})
    author.run(f"run --save {name}")
    author.run(f"publish {BUNDLE}")
    assert (read_settings()["seed"] == COMMON_SEED.hex(), not list_locked_seeds()) == (is_common, is_common)
    assert "running" not in author.run(f"publish {BUNDLE}").err
    author.require_same_rerun()


def test_a_bundle_that_withholds_a_file_keeps_the_seeds_of_each_version_in_the_opening(author, tmp_path):
    write({"draw.py": DRAW.replace('open("eggs.txt").read()', 'len(open("eggs.txt").read())')})
    author.publish("--withhold eggs.txt draw.py")
    first_bundle, first_opening = Path(BUNDLE).read_bytes(), OPENING.read_bytes()
    ((start,),) = json.loads(first_opening)["starts"].values()
    seed = start["seed"]
    assert read_settings()["withholds_seeds"]
    assert not any(seed.encode() in content for content in read_bundle().values())
    author.publish("--withhold eggs.txt --force draw.py")
    author.require_same_rerun(READ_AS_OWNER)
    (tmp_path / "old.opening").write_bytes(first_opening)
    refused = author.ask_reader("rerun", READ_AS_OWNER.replace(str(OPENING), "../old.opening"))
    assert (refused.code > 0, "does not have the seeds" in refused.err) == (True, True), refused
    Path(BUNDLE).write_bytes(first_bundle)
    author.require_same_rerun(READ_AS_OWNER)


def test_the_opening_of_another_author_does_not_give_a_withheld_key(author):
    write({"key.py": KEY + '\nprint("done")'})
    with enter_copy():
        author.run("run --withhold drawn.txt key.py --bundle other.zip")
    author.publish("--withhold drawn.txt key.py")
    refused = author.ask_reader("rerun", "--opening ../copy/other.opening --out again")
    assert (refused.code > 0, Path("../elsewhere/again/drawn.txt").exists()) == (True, False), refused


def test_a_seed_that_was_public_does_not_protect_data_that_is_withheld_later(author):
    write({"draw.py": 'import random\nprint(int(open("eggs.txt").read()) + random.getrandbits(64))'})
    author.run("run --save draw.py")
    author.run(f"publish {BUNDLE}")
    (shown,) = list_locked_seeds()
    author.run(f"publish {BUNDLE} --withhold eggs.txt")
    assert (shown in OPENING.read_text(), list_locked_seeds()) == (False, [])


def test_secrets_need_a_seed_that_nobody_has_named(author):
    write({"key.py": KEY, "quorate.toml": 'program = "key.py"\nseed = 0\n'})
    refused = author.attempt("run")
    assert (refused.code > 0, "--allow known-seed" in refused.err, Path("drawn.txt").exists()) == (True, True, False)
    author.run("run --allow known-seed")
    known = Path("drawn.txt").read_text()
    write({"quorate.toml": 'program = "key.py"\n'})
    author.run()
    assert Path("drawn.txt").read_text() != known
    assert "--allow known-seed" in author.attempt("run --seeds 1-1 key.py").err


@pytest.mark.parametrize(
    ("steps", "is_refused"), [("--seed 1 count.py", False), ("--seed 1 noise.sh", True), ("--seeds 1-1 count.py", True)]
)
def test_withheld_data_needs_a_secret_seed_if_the_results_depend_on_it(author, steps, is_refused):
    write({"count.py": COUNT, "noise.sh": DRAW_UNSEEN.replace("cat", "wc -c")})
    if is_refused:
        author.refuse(f"--withhold eggs.txt {steps}", "--allow known-seed")
    author.publish(f"--withhold eggs.txt {'--allow known-seed' * is_refused} {steps}")


def test_each_element_has_its_own_seed_also_in_a_sample(author):
    write({"a.csv": "1", "b.csv": "1", "c.csv": "1", "draw.py": "import random\nprint(random.getrandbits(64))"})
    author.publish("--each '*.csv' draw.py")
    assert len({*read_bundle("out/").values()}) == len(read_settings()["later_starts"]) + 1 == 3
    author.require_same_rerun("--sample 2")
