"""The inputs and results of a project are trees, which its bundle covers. What is not saved fails the command."""

import json
import os
from pathlib import Path

import pytest
from tests.support.programs.projects import BUNDLE, list_skipped, open_author, read_bundle
from tests.support.programs.runtimes import runtimes_visible
from tests.support.programs.scripts import write

pytestmark = pytest.mark.slow
BUILD = "mkdir plots; echo 'echo built' > tool; chmod +x tool; echo 1 > v1.txt"
LINK = "./tool; test -d plots && ln -s v1.txt latest"


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as author:
        yield author


def describe_results(top="."):
    modes = [os.access(f"{top}/{name}", os.X_OK) for name in ("tool", "v1.txt")]
    return modes, os.listdir(f"{top}/plots"), os.readlink(f"{top}/latest")


def test_modes_directories_and_links_pass_on_and_come_back_from_a_run_and_a_rerun(author):
    write({"build.sh": BUILD, "link.sh": LINK})
    assert author.run("run --save build.sh --then link.sh").out == "built\n"
    assert describe_results() == ([True, False], [], "v1.txt")
    assert list_skipped(author.run(f"publish {BUNDLE}")) == ["build.sh", "link.sh"]
    assert author.run("run --force").out == "built\n"  # `mkdir` and `ln` do not find their old results
    links = [{"path": "latest", "target": "v1.txt"}]
    tree = {"executables": ["tool"], "folders": ["plots"], "symlinks": links}
    assert json.loads(read_bundle()["outcome.json"])["tree"] == tree
    author.require_same_rerun("--out again")
    assert describe_results("../elsewhere/again") == ([True, False], [], "v1.txt")
    write({"../other.sh": BUILD.replace("mkdir plots", "mkdir plots more")})
    assert "'more' was absent, and is an empty" in author.ask_reader("rerun", "--file build.sh=../other.sh").out


def test_inputs_keep_their_modes_and_links(author):
    show = "readlink now; cat now/a.txt; for name in tool now/a.txt; do cat $name; test -x $name; echo $?; done"
    write({"show.sh": show, "tool": "", "v2/a.txt": "a\n", "v2/unread.txt": ""})
    Path("tool").chmod(0o755)
    os.symlink("v2", "now")
    assert author.publish("show.sh").out.split() == ["v2", "a", "0", "a", "1"]
    assert "v2/unread.txt" not in read_bundle("in/")
    author.require_same_rerun()


def test_a_deleted_input_goes_to_undo_and_an_unread_one_may_get_a_mode(author):
    write({"a.sh": "cat in.txt; rm in.txt; chmod +x tool", "b.sh": "ls", "in.txt": "1\n", "tool": "true"})
    author.publish("a.sh --then b.sh")
    assert (os.path.exists("in.txt"), os.access("tool", os.X_OK), read_bundle("in/")["in.txt"]) == (False, True, b"1\n")
    author.require_same_rerun()
    author.run("undo")
    assert Path("in.txt").read_text() == "1\n"


def test_the_links_of_an_element_lead_to_its_own_files_or_to_the_inputs(author):
    first = "echo own > x.txt; ln -s x.txt own; ln -s in.txt given; mkdir empty"
    write({"a.sh": first, "b.sh": "cat elements/*/own elements/1/given", "in.txt": "given\n"})
    assert author.publish("--seeds 1-2 --file in.txt a.sh --then b.sh").out.split() == ["own", "own", "given"]
    assert (Path("elements/2/given").read_text(), os.listdir("elements/2/empty")) == ("given\n", [])
    author.require_same_rerun("--sample 1")


def test_what_cannot_return_fails_the_command_unless_it_is_allowed(author):
    write({"a.sh": "echo 1 > kept.txt; ln -s /etc/passwd users"})
    failed = author.attempt("run --save a.sh")
    assert (failed.code > 0, "--allow lost-files" in " ".join(failed.err.split())) == (True, True), failed
    assert (Path("kept.txt").read_text(), os.path.lexists("users")) == ("1\n", False)
    author.refuse("a.sh", "--allow lost-files")
    author.publish("--allow lost-files a.sh")


def test_generated_code_and_hidden_files_are_saved_and_replaced(author):
    for text in ("first", "second"):
        write({"a.sh": f"echo {text} | tee tables.py > .state"})
        author.run("run --save a.sh")
        assert [Path(name).read_text() for name in ("tables.py", ".state")] == [f"{text}\n"] * 2


def test_a_link_to_an_input_leads_to_it_from_another_directory(author):
    write({"a.sh": "cat in.txt; ln -s in.txt given", "in.txt": "1\n"})
    author.publish("--out results a.sh")
    assert os.readlink("results/given") == "../in.txt"
    assert list_skipped(author.publish("--out results a.sh")) == ["a.sh"]
    assert "put that input at again/in.txt" in " ".join(author.ask_reader("rerun", "--out again").err.split())
    write({"../elsewhere/again/in.txt": "1\n"})
    author.require_same_rerun("--out again")


def test_a_bundle_in_webassembly_has_the_tree_of_its_result(author):
    write({"a.py": "import os\nos.mkdir('plots')\nopen('v1.txt', 'w').write('1')\nos.symlink('v1.txt', 'latest')"})
    with runtimes_visible("python-small"):
        author.publish("--runtime python-small a.py")
        author.require_same_rerun("--out again")
    for top in (".", "../elsewhere/again"):
        assert (os.listdir(f"{top}/plots"), os.readlink(f"{top}/latest")) == ([], "v1.txt")
