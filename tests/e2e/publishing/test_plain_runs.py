"""`--plain-run` runs the author's command outside the sandbox, and tells the author and the readers what differs."""

import json
import os
from pathlib import Path

import pytest
from tests.support.programs.projects import BUNDLE, open_author, read_bundle, read_field
from tests.support.programs.scripts import write

import quorate
from quorate.cli.terminal import confirmation
from quorate.execute.sandbox import overlaid_run

pytestmark = pytest.mark.slow

SUBJECT = "the author's run without Quorate"
BRANCHES = """import os
is_plain = os.path.isdir("/sys/kernel")
os.mkdir("out")
open("out/same.txt", "a").write("42")
open("out/value.txt", "w").write("7071" if is_plain else "1")
open("out/table.tex" if is_plain else "out/table.txt", "w").write("42")
print(is_plain)
"""


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


def read_remarks():
    return list(quorate.verify_bundle(BUNDLE).plain_run)


def test_readers_get_the_names_of_what_differs_in_both_directions(author):
    write({"a.py": BRANCHES})
    done = author.publish("--plain-run a.py")
    remarks = [
        f"{SUBJECT} differs in the printed output, out/value.txt",
        f"{SUBJECT} also wrote 1 file that the bundle does not have",
        f"{SUBJECT} did not write out/table.txt",
    ]
    assert read_remarks() == remarks
    assert "also wrote out/table.tex" in read_field(done, "note")
    assert "in out/value.txt, 1 number differs, by at most 7.07e+03" in read_field(done, "plain")
    assert {path.name: path.read_text() for path in Path("out").iterdir()} == {
        "same.txt": "42",
        "value.txt": "1",
        "table.txt": "42",
    }
    for printed in (author.ask_reader("verify").out, author.require_same_rerun("--report a.html").out):
        assert all(remark in " ".join(printed.split()) for remark in remarks)
    assert "did not write out/table.txt" in Path("../elsewhere/a.html").read_text()


def test_a_figure_that_only_the_job_saves_is_not_called_the_same(author):
    write({"a.py": 'import os\nif not os.path.isdir("/sys/kernel"):\n    open("figure-1.png", "w").write("x")'})
    author.publish("--plain-run a.py")
    same = f"{SUBJECT} gave the same printed output and other files"
    assert read_remarks() == [f"{same}; only the job saved figure-1.png, which could not be compared"]


def test_steps_share_their_files_and_readers_get_no_name_that_only_the_plain_run_has(author):
    last = 'cat sum.txt; if [ -d /sys/kernel ]; then touch "patient-$(cat people.txt)"; fi'
    write({"a.py": 'open("sum.txt", "w").write("42")', "b.sh": last, "people.txt": "Zelda"})
    facts = json.loads(author.publish("--plain-run --json a.py --then b.sh").out)["bundle"]
    assert facts["plain_run"] == [f"{SUBJECT} also wrote 1 file that the bundle does not have"]
    assert facts["plain_differences"] == {"patient-Zelda": "only the plain run wrote it"}
    assert not any(b"Zelda" in content for content in read_bundle().values())


def test_random_numbers_are_named_as_a_cause_and_a_failure_as_such(author):
    write({"a.py": "import random\nprint(random.random())"})
    made = quorate.make_bundle("a.py", BUNDLE, plain_run=True)
    assert made.report.plain_run == (
        f"{SUBJECT} differs in the printed output",
        "the script draws random numbers without a seed, which may explain the differences",
    )
    os.unlink(BUNDLE)  # It has another signer than the commands.
    failing = 'import os\nopen("n", "w").write("1")\nassert not os.path.isdir("/sys/kernel"), "private words".upper()'
    write({"a.py": failing, "n": "2"})
    assert "PRIVATE WORDS" in read_field(author.publish("--plain-run a.py"), "plain")
    assert read_remarks() == [f"{SUBJECT} failed, so nothing was compared: step 1 ended with exit code 1"]
    assert quorate.verify_bundle(BUNDLE).warnings[0].endswith("differ from the results n")


def test_a_terminal_offers_it_until_the_author_declines(author, monkeypatch):
    write({"a.py": "print(1)"})
    answers = [False, None, True]
    monkeypatch.setattr(confirmation, "offerer", lambda: lambda question: answers.pop())
    author.run("run --save a.py")
    author.run(f"publish {BUNDLE}")
    assert read_remarks() == [f"{SUBJECT} gave the same printed output and files"]
    write({"a.py": "print(2)"})
    for left in ([False], [], []):  # Silence is not remembered, but a refusal is.
        author.run(f"publish {BUNDLE}")
        assert (answers, read_remarks()) == (left, [])


def test_it_is_refused_before_any_run_where_it_cannot_be_made(author, monkeypatch):
    write({"a.py": "print(1)"})
    author.refuse("--plain-run --seeds 1-2 a.py", "--plain-run cannot be used with --seeds")
    author.refuse("--plain-run --on lab a.py", "--plain-run cannot be used with --on")
    author.refuse("--plain-run --render-to html a.py", "--plain-run cannot be used with --render-to")
    author.refuse("--plain-run --file data.txt=a.py a.py", "--plain-run cannot be used with data.txt=a.py")
    monkeypatch.setattr(overlaid_run.sys, "executable", "/bin/false")
    author.refuse("--plain-run a.py", "no plain run was made, because it could change your files")
    assert os.listdir() == ["a.py"]


@pytest.mark.parametrize("option", ["", "--plain-run"])
def test_publishing_an_unchanged_run_again_keeps_its_warnings_and_its_id(author, option):
    write({"a.py": 'import os\nprint(os.path.isdir("/sys/kernel"), file=open("n.txt", "w"))', "n.txt": "True\n"})
    author.publish(f"{option} --out . a.py")
    first = quorate.verify_bundle(BUNDLE)
    assert (first.plain_run or first.warnings)[0].endswith("n.txt")
    author.publish("a.py")
    assert quorate.verify_bundle(BUNDLE).bundle == first.bundle
    write({"a.py": 'print("other", file=open("n.txt", "w"))'})
    author.publish("a.py")
    changed = quorate.verify_bundle(BUNDLE)
    assert (changed.plain_run, changed.warnings) == ((), ())


def test_the_plain_run_lacks_the_locale_that_python_has_set_for_quorate(author, monkeypatch):
    read_bytes = Path.read_bytes
    monkeypatch.setattr(Path, "read_bytes", lambda path: b"A=1\0" if path.name == "environ" else read_bytes(path))
    monkeypatch.setenv("LC_CTYPE", "C.UTF-8")
    write({"a.sh": "if [ -d /sys/kernel ]; then printenv LC_CTYPE; fi; echo done"})
    author.publish("--plain-run a.sh")
    assert read_remarks() == [f"{SUBJECT} gave the same printed output and files"]


def test_a_failed_plain_run_erases_no_known_difference(author, monkeypatch):
    write({"a.sh": "if [ -d /sys/kernel ]; then echo 35; printenv WORKS > /dev/null; else echo 5; fi"})
    monkeypatch.setenv("WORKS", "1")
    author.publish("--plain-run a.sh")
    monkeypatch.delenv("WORKS")
    author.publish("--plain-run a.sh")
    failure, difference = read_remarks()
    assert ("failed" in failure, difference) == (True, f"{SUBJECT} differs in the printed output")
