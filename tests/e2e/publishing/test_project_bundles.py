"""A bundle holds what its run has read, keeps withheld data out, and computes all that it shows."""

import json
import subprocess
from pathlib import Path

import pytest
from tests.support.programs.projects import BUNDLE, fix_clock, open_author, read_bundle, read_field
from tests.support.programs.scripts import write

pytestmark = pytest.mark.slow

BIRDS = "ring,site,grams\n" + "".join(f"R{7001 + 13 * n},marsh-{n % 3},{20 + n}.25\n" for n in range(14))
COUNT = "print(len(open({!r}).readlines()))"
CACHES = """\
import os
if not os.path.exists("total.txt"):
    total = sum(map(int, open("eggs.txt")))
    with open("total.txt", "w") as file:
        file.write(str(total))
print(open("total.txt").read())
"""


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


def test_a_bundle_has_the_files_that_were_read_whatever_the_text_names(author):
    source = "if False: open('diary.txt')\nprint(open('sgge'[::-1] + '.txt').read())"
    write({"a.py": source, "eggs.txt": "4", "diary.txt": "private", "unused.py": "", "named.txt": "unread"})
    done = author.publish("a.py --file named.txt")
    assert set(read_bundle("in/")) == {"a.py", "eggs.txt"}
    assert read_field(done, "public") == "a.py, eggs.txt, the printed output"
    assert not [name for name, content in read_bundle().items() if b"unused" in content]
    author.require_same_rerun()


def test_make_publishes_no_other_file_and_computes_a_target_that_looks_current(author):
    rules = "lines.txt: birds.csv\n\twc -l < birds.csv > lines.txt\n"
    write({"Makefile": rules, "birds.csv": BIRDS, "spring.csv": BIRDS[:200], "diary.txt": "private"})
    write({"lines.txt": "99\n"})
    for _ in range(2):
        author.run("run --withhold birds.csv --bundle paper.zip make")
    Path("paper.zip").rename(BUNDLE)
    assert read_bundle("out/") == {"lines.txt": b"15\n"}
    assert not [name for name in read_bundle("in/") if name in ("birds.csv", "spring.csv", "diary.txt", "paper.zip")]
    assert not [content for content in read_bundle().values() if b"R7001" in content or content == b"99\n"]


def test_a_file_outside_the_project_needs_consent(author):
    write({"a.py": COUNT.format("../vault/birds.csv"), "../vault/birds.csv": BIRDS})
    done = author.refuse("a.py --send-needed", "../vault/birds.csv (it lies outside the project)")
    assert "stays on this machine" not in done.err
    assert "../vault/birds.csv" in read_field(
        author.publish("--disclose ../vault/birds.csv a.py --send-needed"), "public"
    )


@pytest.mark.parametrize(
    ("name", "content", "reason"),
    [
        ("birds.csv", BIRDS, "git ignores it"),
        ("site.json", '{"db_password": "made-up-Qw83hd72"}', "it seems to contain"),
    ],
    ids=["ignored", "secret"],
)
def test_a_file_that_is_probably_private_needs_consent(name, content, reason, author):
    subprocess.run(["git", "init", "--quiet"], check=True)
    write({"a.py": COUNT.format(name), name: content, ".gitignore": "*.csv\n"})
    author.refuse("a.py", f"{name} ({reason}")
    author.publish(f"--disclose {name} a.py")
    assert set(read_bundle("in/")) == {"a.py", name}


def test_a_link_that_leaves_the_project_needs_consent(author):
    write({"a.py": COUNT.format("birds.csv"), "../vault/birds.csv": BIRDS})
    Path("birds.csv").symlink_to("../vault/birds.csv")
    author.refuse("a.py", "outside the project")


def test_a_notebook_is_published_without_its_old_outputs(author):
    old = [{"output_type": "stream", "name": "stdout", "text": BIRDS[:120]}]
    cell = {"cell_type": "code", "metadata": {}, "source": COUNT.format("birds.csv"), "execution_count": 1}
    notebook = {"nbformat": 4, "nbformat_minor": 4, "metadata": {}, "cells": [cell | {"outputs": old}]}
    write({"look.ipynb": json.dumps(notebook), "birds.csv": BIRDS})
    author.publish("look.ipynb --withhold birds.csv")
    assert not [name for name, content in read_bundle().items() if b"R7001" in content]
    assert json.loads(Path("look.ipynb").read_text()) == notebook


def test_an_output_with_withheld_rows_stops_until_it_is_withheld_and_a_reader_still_compares_it(author):
    clean = "open('adults.csv', 'w').writelines(open('birds.csv').readlines()[:-2])"
    write({"clean.py": clean, "count.py": COUNT.format("adults.csv"), "birds.csv": BIRDS})
    steps = "clean.py --then count.py --withhold birds.csv"
    author.refuse(steps, "--withhold adults.csv")
    assert read_field(author.publish(f"{steps} --withhold adults.csv"), "private") == "adults.csv, birds.csv"
    assert not [name for name, content in read_bundle().items() if b"R7001" in content]
    assert "adults.csv (withheld)" in author.ask_reader("verify").out
    given = "--file birds.csv=../work/birds.csv --opening ../paper.opening"
    author.require_same_rerun(given)
    write({"clean.py": clean.replace("[:-2]", "[2:]")})  # only the withheld output changes
    other = author.ask_reader("rerun", "--from ../work --opening ../paper.opening")
    assert (other.code, "adults.csv" in other.out) == (18, True), other


def test_the_log_is_published_unless_something_is_withheld(author):
    write(
        {"a.py": "import sys\nprint(open('birds.csv').readlines()[1], file=sys.stderr)\nprint(1)", "birds.csv": BIRDS}
    )
    author.publish("a.py")
    assert read_bundle()["log"].startswith(b"R7001")
    author.publish("a.py --withhold birds.csv")
    assert not [name for name, content in read_bundle().items() if b"R7001" in content]


def test_a_step_does_not_see_the_cache_of_its_earlier_run(author):
    write({"a.py": CACHES, "eggs.txt": "1\n2\n"})
    author.publish("a.py")
    write({"eggs.txt": "10\n20\n"})
    done = author.publish("a.py")
    assert (done.out, read_bundle("out/"), Path("total.txt").read_text()) == ("30\n", {"total.txt": b"30"}, "30")
    assert set(read_bundle("in/")) == {"a.py", "eggs.txt"}
    assert read_field(done, "changed") == "total.txt, stdout, since the last bundle"


def test_a_stale_cache_from_elsewhere_stops_the_bundle_unless_it_is_named_as_an_input(author):
    write({"a.py": CACHES, "eggs.txt": "1\n2\n", "total.txt": "99"})
    author.refuse("a.py", "a.py uses total.txt if it exists, and otherwise writes it with other bytes")
    author.refuse("a.py", "uses total.txt")  # a probe that has failed is not remembered as passed
    assert Path("total.txt").read_text() == "99"
    author.publish("a.py --file total.txt")
    assert set(read_bundle("in/")) == {"a.py", "total.txt"}


def test_an_input_is_probed_again_once_an_edit_has_made_it_a_cache(author):
    write({"a.py": "print('total', open('total.txt').read())", "eggs.txt": "1\n2\n", "total.txt": "99"})
    author.publish("a.py")
    Path(BUNDLE).unlink()
    write({"a.py": CACHES})
    author.refuse("a.py", "uses total.txt if it exists")


def test_a_correct_cache_from_elsewhere_is_computed_and_not_published_as_data(author):
    write({"a.py": CACHES, "eggs.txt": "1\n2\n", "total.txt": "3"})
    author.publish("a.py")
    assert (set(read_bundle("in/")), read_bundle("out/")) == ({"a.py", "eggs.txt"}, {"total.txt": b"3"})
    write({"../elsewhere/eggs.txt": "5\n"})
    assert author.ask_reader("rerun", "--file eggs.txt").code == 18


def test_a_table_that_a_step_only_tests_for_is_not_confirmed(author):
    write({"a.py": CACHES.replace('open("total.txt").read()', "'done'"), "eggs.txt": "1\n2\n", "total.txt": "99"})
    author.refuse("a.py", "uses total.txt if it exists")


def test_a_run_without_any_result_is_refused(author):
    write({"a.py": "import sys\nprint('accuracy 0.5', file=sys.stderr)"})
    author.refuse("a.py", "no bundle was written")


def test_readers_see_a_failed_process_and_a_copied_input(author):
    script = "python fit.py\ncp old.txt shown.txt\n"
    write({"all.sh": script, "fit.py": "raise SystemExit(7)", "old.txt": "the estimate is 99\n"})
    assert "fit.py (exit code 7)" in read_field(author.publish("all.sh"), "failed")
    report = json.loads(author.ask_reader("verify", "--json").out)
    assert [(one["step"], one["command"].split()[-1], one["exit_code"]) for one in report["failed"]] == [
        (1, "fit.py", 7)
    ]
    again = author.require_same_rerun()
    assert "exit code 7" in again.out + again.err
    assert "shown.txt equals the input old.txt" in again.out + again.err


def test_readers_are_told_of_an_input_that_another_command_has_written(author):
    write({"a.py": "open('total.txt', 'w').write('3')", "b.py": "print('total', open('total.txt').read())"})
    author.run("run --save a.py")
    author.publish("b.py")
    assert json.loads(author.ask_reader("verify", "--json").out)["earlier_results"] == ["total.txt"]


def test_a_file_of_which_only_the_size_counts_is_published_without_its_content(author):
    write({"a.py": "import os\nprint(os.path.getsize('birds.csv'))", "birds.csv": BIRDS})
    assert "the names of birds.csv" in read_field(author.publish("a.py"), "public")
    assert not [name for name, content in read_bundle().items() if b"R7001" in content]
    author.require_same_rerun()


def test_with_a_named_seed_a_corrected_comment_keeps_the_numbers(author):
    source = "import random, time\nprint(random.random(), time.time())"
    write({"a.py": f"# a drwa\n{source}"})
    fix_clock()
    first = author.publish("--seed 1 a.py")
    write({"a.py": f"# a draw\n{source}"})
    second = author.publish("--seed 1 a.py")
    assert (second.out, read_field(second, "changed")) == (first.out, "nothing since the last bundle")


def test_a_step_cannot_damage_the_files_of_the_user(author):
    source = (
        "import os\nos.remove('eggs.txt')\nopen('birds.csv', 'w').write('gone')\nopen('wide.bin', 'r+b').write(b'x')"
    )
    files = {"a.py": source.encode(), "eggs.txt": b"4", "birds.csv": BIRDS.encode(), "wide.bin": bytes(2**20 + 1)}
    write(files)
    author.run("run --save a.py")
    author.run("undo")
    assert [name for name, content in files.items() if Path(name).read_bytes() != content] == []
