"""A result replaces the older file, as the plain program does, and `quorate undo` puts that back."""

import json
import os
import re
import shlex
from pathlib import Path

import nbformat
import pytest
from tests.support.networks.network import running
from tests.support.programs.runtimes import runtimes_visible
from tests.support.programs.scripts import write
from tests.support.terminal import cli_for

pytestmark = pytest.mark.slow
PLACES = pytest.mark.parametrize("run", ["run --runtime python-small", "run --runtime python-small --here"])


@pytest.fixture(scope="module")
def network():
    with runtimes_visible("python-small"), running(3) as started:
        yield started


@pytest.fixture
def typed(network, capfd, monkeypatch):
    cli = cli_for(capfd, monkeypatch, network.home)

    def type_line(line, is_refused=False):
        done = cli(*shlex.split(line))
        assert (done.code != 0) == is_refused, done
        return done

    return type_line


@PLACES
def test_the_next_script_reads_the_result_of_a_corrected_one(typed, run):
    write({"report.py": "print(open('clean.csv').read())"})
    for rows in (5, 6):
        write({"clean.py": f"open('clean.csv', 'w').write('{rows}')"})
        typed(f"{run} clean.py")
    assert typed(f"{run} --file clean.csv report.py").out == "6\n"
    assert sorted(os.listdir()) == ["clean.csv", "clean.py", "report.py"]


@PLACES
def test_a_log_grows_with_each_run_and_shrinks_with_each_undo(typed, run):
    write({"add.py": "open('log.csv', 'a').write('+')", "log.csv": "0"})
    for _ in range(3):
        typed(f"{run} --file log.csv add.py")
    for left in ("0+++", "0++", "0+"):
        assert Path("log.csv").read_text() == left
        (file,) = json.loads(typed("undo --json").out)["files"]
        assert (file["place"], Path(file["newer"]).read_text()) == ("log.csv", left)
    assert "type quorate undo there" in " ".join(typed("undo", is_refused=True).err.split())
    assert Path("log.csv").read_text() == "0"


@pytest.mark.parametrize("option", ["", "--json"])
def test_providers_replace_a_script_only_with_out(typed, option):
    write({"job.py": "open('tool.sh', 'w').write('theirs'); open('n.txt', 'w')", "tool.sh": "mine"})
    typed(f"run --runtime python-small {option} job.py", is_refused=True)
    assert (Path("tool.sh").read_text(), Path("n.txt").exists()) == ("mine", True)
    typed("result --out .")
    assert Path("tool.sh").read_text() == "theirs"


GENERATOR = """
import os
os.makedirs(".cache", exist_ok=True)
for name in ("tables.py", ".RData", ".cache/a", "n.txt", "HEAD")[:int(input())]:
    open(name, "w").write("new")
"""


def test_generated_code_from_providers_fails_the_command_after_the_rest_is_saved(typed):
    write({"job.py": GENERATOR, "count": "4"})
    message = " ".join(typed("run --runtime python-small --input count job.py", is_refused=True).err.split())
    assert sorted(os.listdir()) == ["count", "job.py", "n.txt"]
    write({"other.py": "print(1)"})
    typed("run --runtime python-small other.py")
    typed(re.search(r"fix: type quorate (result \w+ --out NEW_DIRECTORY)", message)[1])
    assert sorted(os.listdir("NEW_DIRECTORY")) == [".RData", ".cache", "n.txt", "tables.py"]


def test_a_run_on_this_machine_saves_generated_code_but_nothing_for_git(typed):
    write({"job.py": GENERATOR, "count": "4", "tables.py": "old"})
    typed("run --runtime python-small --here --input count job.py")
    assert [Path(name).read_text() for name in ("tables.py", ".RData", ".cache/a")] == ["new"] * 3
    write({"count": "5"})
    typed("run --runtime python-small --here --input count job.py", is_refused=True)
    assert not os.path.exists("HEAD")


@PLACES
def test_a_replaced_file_keeps_its_mode_and_a_link_is_not_replaced(typed, run):
    write({"job.py": "import sys; open(sys.argv[1], 'w').write('new')", "shared.csv": "old", "target": "old"})
    os.chmod("shared.csv", 0o664)
    typed(f"{run} job.py shared.csv")
    assert (Path("shared.csv").read_text(), os.stat("shared.csv").st_mode & 0o777) == ("new", 0o664)
    os.symlink("target", "latest")
    typed(f"{run} job.py latest", is_refused=True)
    assert (os.readlink("latest"), Path("target").read_text(), Path("latest.1").read_text()) == ("target", "old", "new")


def test_results_of_a_deleted_input_or_an_older_script_leave_the_elements(typed):
    def list_results():
        return sorted(path.parent.name for path in Path("elements").glob("*/r"))

    each = "run --runtime python-small --away --each"
    write({"job.py": "open('r', 'w').write('1')", **dict.fromkeys(("a.in", "b.in", "c.in", "d.in"), "x")})
    typed(f"{each} '*.in' job.py")
    os.remove("a.in")
    typed(f"{each} b.in --memory-mib 200 job.py")
    assert (list_results(), os.path.exists("elements/a")) == (["b", "c", "d"], False)
    write({"job.py": "open('r', 'w').write('2')", "elements/d/r": "edited"})
    assert ".outdated-elements" in typed(f"{each} b.in job.py").err
    assert list_results() == ["b", "d"]
    assert sorted(path.parent.name for path in Path(".outdated-elements").glob("*/*/r")) == ["a", "c"]


@PLACES
def test_a_notebook_stays_beside_its_executed_copy(typed, run):
    source = nbformat.writes(nbformat.v4.new_notebook(cells=[nbformat.v4.new_code_cell("print(6 * 7)")]))
    write({"look.ipynb": source})
    typed(f"{run} look.ipynb")
    assert (Path("look.ipynb").read_text(), "42" in Path("look.1.ipynb").read_text()) == (source, True)
