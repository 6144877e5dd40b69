"""What a host gets and returns. A pipe stands for ssh, and a mock of sbatch runs its jobs at once."""

import os
import shutil
import sys
from pathlib import Path

import pytest
from tests.support.machines.ssh_lab import write_program
from tests.support.programs.projects import BUNDLE, open_author, read_bundle
from tests.support.programs.scripts import write
from tests.support.repository import ROOT

from quorate.cli.hosts import connection, following, starting
from quorate.cli.hosts.messages import FileEntry
from quorate.cli.hosts.tickets import Ticket

pytestmark = pytest.mark.slow

SBATCH = """#!/bin/bash
for word; do case $word in --wrap=*) job=${word#*=} ;; --array=*) last=${word##*-} ;; esac; done
echo $((last + 1)) >> "$(dirname "$0")/submitted"
for index in $(seq 0 $last); do SLURM_ARRAY_TASK_ID=$index $NODE sh -c "$job"; done >&2
echo 7
"""


@pytest.fixture
def author(capfd, monkeypatch, tmp_path, request):
    def connect(ticket, is_quiet):
        return connection.connect(Ticket(id=ticket.id, host="", directory=""), is_quiet=is_quiet)

    for module in (following, starting):
        monkeypatch.setattr(module, "connect", connect)
    for name, text in {"sbatch": SBATCH, **dict.fromkeys(("squeue", "scancel", "sacct"), "#!/bin/sh")}.items():
        write_program(tmp_path / "bin" / name, text)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=":")
    monkeypatch.setenv("QUORATE_RUNS", str(tmp_path / "runs"))
    monkeypatch.delenv("NODE", raising=False)
    with open_author(capfd, monkeypatch, tmp_path, is_asked=getattr(request, "param", False)) as opened:
        yield opened


def test_a_link_or_another_name_publishes_nothing_private(author):
    write({"a.py": "print(len(open('data/p').read()))", "private/p": "rows", ".gitignore": "private"})
    author.refuse("--on lab a.py --dir data=private", "private/p (git ignores it)")
    Path("data").symlink_to("private")
    author.publish("--on lab a.py --withhold private")
    assert list(read_bundle("in/")) == ["a.py"]


def test_a_step_that_looks_for_what_was_not_sent_stops(author):
    write({"a.py": "import os; print(os.path.exists('data/p') and len(open('data/p').read()))", "../outside/p": "rows"})
    Path("data").symlink_to("../outside")
    author.refuse("--on lab a.py", "add --dir data/")
    assert not list(Path("../runs").rglob("p"))
    assert author.run("run --on lab a.py --dir data/").out == "4\n"
    author.refuse("--on lab --disclose data a.py --dir data --withhold ../outside", "withh")
    write({"b.py": "import os; print(os.path.exists('.env'))", ".env": "N=5"})
    author.refuse("--on lab b.py", "add --file .env")
    write({"c.py": "import glob; print(glob.glob('../outside/*'))"})
    author.refuse("--on lab c.py", "looked for ../outside")
    author.refuse("--on lab c.py --out ../outside --withhold ../outside", "is outside the project")


def test_a_pattern_or_a_withheld_directory_does_not_pass_over_an_unsent_file(author):
    write({"data/a.csv": "1", "../b.csv": "20", ".env": "", "b.py": "import glob; print(glob.glob('../*.csv'))"})
    write({"a.py": "import glob; print(sum(int(open(name).read()) for name in glob.glob('*/*.csv')))"})
    Path("data/b.csv").symlink_to("../../b.csv")
    author.refuse("--on lab a.py", "looked for data/b.csv")
    author.refuse("--on lab b.py", "looked for ../b.csv")
    author.refuse("--on lab --each 'data/*.csv' a.py", "would not get data/b.csv")
    author.refuse("--on lab a.py --withhold data", "would not get data/b.csv")
    assert author.run("run --on lab a.py --file data/b.csv").out == "21\n"


def test_a_refused_bundle_stays_refused_and_never_replaces_a_later_one(author):
    write({"a.py": "print(len(open('p').read()))", "p": "rows", ".gitignore": "p"})
    author.refuse("--on lab a.py", "git ignores it")
    assert "git ignores it" in author.attempt("status --watch").err
    write({"a.py": "print('new')", ".gitignore": ""})
    author.publish("a.py")
    assert "was written after this run began" in author.attempt("result").err
    assert list(read_bundle("in/")) == ["a.py"]


def test_a_repeated_result_replaces_no_file(author):
    for text in ("first", "second"):
        write({"a.py": f"open('r.txt', 'w').write('{text}')"})
        author.run("run --on lab a.py")
    assert Path("r.txt").read_text() == "second"
    write({"r.txt": "first"})
    assert author.attempt("result").code
    assert [Path(name).read_text() for name in ("r.txt", "r.1.txt")] == ["first", "second"]


def test_results_are_compared_follow_the_umask_and_may_lie_behind_a_link(author, tmp_path):
    (tmp_path / "disk").mkdir()
    Path("results").symlink_to(tmp_path / "disk")
    write({"a.py": "open('results/r.txt', 'w').write('1')\nopen('mean.txt', 'w').write('2')", "mean.txt": "4"})
    write({"b.py": "open('n.txt', 'w').write(open('people.txt').read())", "people.txt": "Ann", "usual": ""})
    done = author.run("run --save --on lab --dir results --withhold people.txt a.py --then b.py")
    assert "your mean.txt differs from the result" in done.err
    assert os.stat(tmp_path / "disk/r.txt").st_mode == os.stat("usual").st_mode
    assert os.stat("n.txt").st_mode & 0o777 == 0o600


def test_a_result_keeps_an_edited_file_and_can_be_saved_elsewhere(author):
    write({"a.py": "open('r.txt', 'w').write('result')"})
    author.run("run --on lab a.py")
    author.publish("--on lab a.py")
    Path(BUNDLE).unlink()
    write({"r.txt": "edited", "a.py": ""})
    author.run("status --watch")
    assert not Path("r.1.txt").exists()
    failed = author.attempt("result")
    assert (failed.code > 0, "the run began before you changed a.py" in failed.err) == (True, True)
    assert author.attempt("result").code
    assert not Path(BUNDLE).exists()
    assert not Path("r.2.txt").exists()
    author.run("result --out ../copy")
    assert [Path(name).read_text() for name in ("r.txt", "r.1.txt", "../copy/r.txt")] == ["edited", "result", "result"]


@pytest.mark.parametrize("author", [True], ids=["asked"], indirect=True)
def test_an_input_is_changed_once_and_only_with_its_bundle(author):
    write({"a.sh": "sed -i 1arow log.csv", "log.csv": "head\n"})
    Path("log.csv").chmod(0o604)
    author.refuse("--on lab a.sh", "--disclose log.csv")
    author.publish("--on lab --disclose log.csv a.sh")
    assert (read_bundle()["in/log.csv"], Path("log.csv").read_text()) == (b"head\n", "head\nrow\n")
    assert os.stat("log.csv").st_mode & 0o777 == 0o604
    author.run("undo")
    assert Path("log.csv").read_text() == "head\n"


def test_links_and_empty_directories_come_back_into_another_directory(author):
    write({"a.sh": "mkdir plots; cat in.txt > v1.txt; ln -s v1.txt latest; ln -s in.txt given", "in.txt": "1"})
    author.publish("--on lab a.sh")
    author.run("result --out ../copy")
    assert [*map(os.readlink, ("given", "../copy/given", "../copy/latest"))] == ["in.txt", "../work/in.txt", "v1.txt"]
    assert "put that input at" in " ".join(author.ask_reader("rerun", "--on lab --out again").err.split())
    assert (os.listdir("../elsewhere/again/plots"), Path("../elsewhere/again/latest").read_text()) == ([], "1")
    write({"../elsewhere/again/in.txt": "1"})
    author.require_same_rerun("--on lab --out again")


@pytest.mark.parametrize("path", ["project/../x", "project/.git/hooks/x", "/x", "made/../x", "out/x"])
def test_a_host_cannot_write_outside_the_project(author, monkeypatch, path):
    monkeypatch.setattr(connection.Connection, "list_results", lambda _: {path: FileEntry("", 0, 0, 0, False)})
    write({"a.py": "print(1)"})
    assert "has no place here" in author.attempt("run --on lab a.py").err


def test_the_confirmation_is_a_job_of_its_own_and_force_submits_again(author, monkeypatch):
    def count_jobs(line):
        write({"../bin/submitted": ""})
        author.attempt(line)
        return len(Path("../bin/submitted").read_text().split())

    write({"a.py": "print(1)"})
    assert count_jobs(f"run --slurm '' a.py --bundle {BUNDLE}") == 2
    write({"b.py": "exit(1)"})
    assert [count_jobs("run --slurm '' --force a.py --then b.py") for _ in range(2)] == [2, 2]


def test_a_node_without_walls_needs_the_consent_of_a_reader(author, monkeypatch):
    write({"a.py": "print(1)"})
    author.publish("a.py")
    monkeypatch.setenv("NODE", f"env -C {ROOT} {sys.executable} -m tests.support.machines.confined old-kernel /")
    assert "--allow weak-sandbox" in author.ask_reader("rerun", "--slurm ''").err
    author.require_same_rerun("--slurm '' --allow weak-sandbox")


@pytest.mark.parametrize("author", [True], ids=["asked"], indirect=True)
@pytest.mark.parametrize(("purpose", "printed"), [("to keep private", b""), ("to publish", b"7\n")])
def test_derived_outputs_stop_with_a_command_that_works(author, purpose, printed):
    write({"a.py": "open('n', 'w').write(open('p').read()[0]); print(7)", "p": "rows"})
    done = author.refuse("--on lab --withhold p a.py", "you have not decided about n, stdout")
    author.run(done.err.partition(f"{purpose}, run `quorate ")[2].partition("`")[0])
    assert (read_bundle()["stdout"], "out/n" in read_bundle()) == (printed, bool(printed))


@pytest.mark.parametrize("author", [True], ids=["asked"], indirect=True)
def test_the_host_follows_the_saved_decisions(author):
    write({"a.py": "open('n', 'w').write(open('p').read()[0]); print(7)", "p": "rows"})
    write({"quorate.toml": 'withhold = ["p"]\nprivate-outputs = ["stdout"]\npublic-outputs = []'})
    author.refuse("--on lab a.py", "you have not decided about n")
    author.publish("--on lab --disclose n a.py")
    files = read_bundle()
    assert ("in/p" in files, files["stdout"], files["out/n"]) == (False, b"", b"r")


def test_a_host_knows_private_and_listed_results_and_returns_its_packages_for_the_lock(author, tmp_path):
    cached = (
        "import os\nif not os.path.exists({1!r}): open({1!r}, 'w').write(open({0!r}).read())\nprint(open({1!r}).read())"
    )
    write({"a.py": cached.format("eggs.txt", "a.txt"), "b.py": cached.format("rows.txt", "b.txt")})
    write({"eggs.txt": "1", "rows.txt": "2"})
    author.run("run --on lab --save --withhold rows.txt a.py --then b.py")
    lock = Path("quorate.lock").read_text()
    assert ("a.txt" in lock, "b.txt" in lock, 'packages."request"' in lock) == (True, False, True)
    write({"eggs.txt": "3", "rows.txt": "4"})
    assert author.run("run").out == "3\n4\n"
    write({"eggs.txt": "5", "rows.txt": "6"})
    assert author.run("run --on lab").out == "5\n6\n"
    shutil.rmtree(tmp_path / "cache")
    write({"eggs.txt": "7"})
    Path("b.txt").unlink()
    assert author.run("run --on lab").out == "7\n6\n"
    assert [path.name for path in (*Path().glob("*.lock"), *Path().glob("a*.txt"))] == ["quorate.lock", "a.txt"]
