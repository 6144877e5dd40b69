"""A project's results are compared with the author's own, follow the umask, and may lie behind a permitted link."""

import json
import os
import shutil
from pathlib import Path

import pytest
from tests.support.programs.projects import BUNDLE, list_skipped, open_author, read_bundle, read_field
from tests.support.programs.scripts import write

import quorate
from quorate.publishing import saved_permissions
from quorate.publishing.private_data.disclosure import PublicFile

pytestmark = pytest.mark.slow

STUDY = "open('mean.txt', 'w').write('mean 10.0')\nopen('sum.txt', 'w').write('sum 0.3')"
OWN = {"mean.txt": "mean 4.125", "sum.txt": "sum 0.30000000000000004"}
IS_FOUND_DATA = PublicFile.is_found_data
TOLD = "your mean.txt differs from the result: 1 number differs, by at most 5.88"


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    monkeypatch.setattr(saved_permissions, "cache_folder", lambda: tmp_path / "cache")
    umask = os.umask(0o027)
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened
    os.umask(umask)


def read_mode(name):
    return os.stat(name).st_mode & 0o777


def test_a_real_difference_is_told_and_the_authors_file_goes_to_undo(author):
    write({"study.py": STUDY, **OWN})
    first = author.run("run --save study.py")
    assert TOLD in read_field(first, "note")
    assert "kept your sum.txt, the same but for metadata or last digits" in read_field(first, "done")
    assert {path.name: path.read_text() for path in Path().glob("*.txt")} == OWN | {"mean.txt": "mean 10.0"}
    assert "differs" not in author.run().err
    author.run("undo")
    assert {name: Path(name).read_text() for name in OWN} == OWN

    published = author.run(f"publish {BUNDLE}")
    assert (list_skipped(published), published.err.count(TOLD)) == (["study.py"], 1)
    assert published.err.index(TOLD) < published.err.index("signed ")
    assert not any(b"5.88" in content or b"4.125" in content for content in read_bundle().values())
    assert quorate.verify_bundle(BUNDLE).warnings[0].endswith("differ from the results mean.txt")
    author.run("undo")
    made = quorate.make_bundle("study.py", "../other.zip")
    assert ([*made.differences], sum(TOLD in note for note in made.notes)) == (["mean.txt"], 1)
    answer = json.loads(author.run(f"publish {BUNDLE} --json").out)
    assert [*answer["bundle"]["differences"]] == ["mean.txt"]
    assert [(one["how"], "difference" in one) for one in answer["files"]] == [("replaced", True), ("equivalent", False)]

    # A file that has agreed with the result is an old result, as one with the same bytes is.
    write({"study.py": STUDY.replace("0.3", "0.4")})
    assert "replaced sum.txt" in read_field(author.run(), "done")


def test_each_run_changes_an_input_once_and_keeps_its_mode(author):
    write({"a.sh": "echo row >> log.csv", "log.csv": "head\n"})
    Path("log.csv").chmod(0o604)
    author.run("run --save a.sh")
    author.run()
    assert (Path("log.csv").read_text(), read_mode("log.csv")) == ("head\nrow\nrow\n", 0o604)
    assert [path.name for path in Path().glob("*.csv")] == ["log.csv"]
    author.run("undo")
    assert Path("log.csv").read_text() == "head\nrow\n"


@pytest.mark.parametrize("size_bytes", [4, 2**21], ids=["copied", "mounted"])
def test_a_bundle_has_the_input_as_it_was_read_and_a_refusal_changes_none(author, monkeypatch, size_bytes):
    monkeypatch.setattr(PublicFile, "is_found_data", IS_FOUND_DATA)
    rows = "a" * size_bytes
    write({"a.sh": "sed s/^/b/ data.csv > new && mv new data.csv; echo 1 > n.txt", "data.csv": rows})
    assert "data.csv stays unchanged" in author.refuse("a.sh", "--disclose data.csv").err
    assert (Path("data.csv").read_text() == rows, Path("n.txt").read_text()) == (True, "1\n")
    author.publish("--disclose data.csv a.sh")
    found = [Path("data.csv").read_bytes(), read_bundle()["out/data.csv"], b"b" + read_bundle()["in/data.csv"]]
    assert {*found} == {f"b{rows}".encode()}
    author.require_same_rerun()


def test_the_first_run_names_the_outputs_whose_last_digits_it_could_not_compare(author):
    lines = [f"open('{name}.txt', 'w').write(str(1 / {divisor}))" for name, divisor in ("a3", "b3", "c4")]
    write({"a.py": "\n".join([*lines, "print(2 / 3)"]), "b.txt": str(1 / 3)})
    assert "the last digits in a.txt, the printed output may differ" in author.run("run --save a.py").err
    assert "last digits" not in author.run("run --force").err
    author.run(f"publish {BUNDLE}")
    assert quorate.verify_bundle(BUNDLE).warnings[0].startswith("the last digits of numbers may differ")


def test_with_linear_algebra_a_rounded_number_is_named_too(author):
    write({"a.R": "invisible(withr::with_seed(5, runif(1)))\ncat(round(runif(1) + 1 / 3, 4))"})
    told = author.run("run --save a.R").err
    assert "the last digits in the printed output may differ" in told
    author.run(f"publish {BUNDLE}")
    assert "drew random numbers" in author.ask_reader("verify").out  # a temporary seed does not seed the later draws


def test_a_result_that_is_removed_written_with_its_old_content_and_touched_is_a_result(author):
    lines = ["import os", "os.remove('a.txt')", "print(42, file=open('a.txt', 'w'))", "os.utime('a.txt')"]
    lines += ["os.rename('b.txt', 'c.txt')", "os.rename('c.txt', 'b.txt')"]
    write({"a.py": "\n".join(lines), "a.txt": "42\n", "b.txt": "eggs"})
    assert "a.txt as before" in author.run("run --save a.py").err
    assert ['result."a.txt"' in Path("quorate.lock").read_text(), "b.txt" in Path("quorate.lock").read_text()] == [
        True,
        False,
    ]


def test_results_follow_the_umask_unless_they_derive_from_withheld_data(author):
    write(
        {
            "open.py": "open('open.txt', 'w').write('1')\nopen('large.bin', 'wb').write(bytes(40_000_000))",
            "count.py": "open('count.txt', 'w').write(str(len(open('people.txt').read())))",
            "double.py": "open('double.txt', 'w').write(2 * open('count.txt').read())",
            "people.txt": "Ann",
        }
    )
    author.run("run --save --withhold people.txt open.py --then count.py --then double.py")
    assert [*map(read_mode, ("open.txt", "large.bin", "count.txt", "double.txt"))] == [0o640, 0o640, 0o600, 0o600]
    author.run("run --here --runtime native --out ../job open.py")
    assert read_mode("../job/open.txt") == 0o600


def test_results_go_behind_a_link_only_with_the_permission_for_its_target(author, tmp_path):
    for name in ("disk", "other"):
        (tmp_path / name).mkdir()
    os.symlink("../disk", "results")
    write({"study.py": "import os\nopen('results/a.txt', 'w').write('1')\nos.symlink('results/a.txt', 'latest')"})
    refused = author.attempt("run --save study.py")
    assert (refused.code != 0, "--dir results" in read_field(refused, "note")) == (True, True)
    assert os.listdir("results") == []
    author.run("run --dir results")
    assert Path("latest").read_text() == "1"
    write({"study.py": "open('results/a.txt', 'w').write('2')"})
    author.run()
    assert Path("../disk/a.txt").read_text() == "2"

    shutil.copytree(".", "../clone", symlinks=True)
    os.chdir("../clone")
    os.remove("results")
    os.symlink("../other", "results")
    write({"study.py": "print('started')\nopen('results/a.txt', 'w').write('3')"})
    refused = author.attempt("run")
    assert (refused.code != 0, refused.out, os.listdir("results")) == (True, "", [])
    assert "not yet allowed for results" in refused.err
