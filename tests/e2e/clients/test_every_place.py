"""A project gives the same bytes in every command, in every clone and in every place."""

import contextlib
import json
import os
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest
from tests.support.machines.slurm_lab import explain_missing, open_cluster
from tests.support.networks.network import running
from tests.support.programs.native import native_visible
from tests.support.programs.projects import BUNDLE, fix_clock, keep_records_in, open_author, read_bundle, read_field
from tests.support.programs.scripts import write
from tests.support.terminal import cli_for
from tests.support.verification.bundle_specimens import packed, with_result_tree

import quorate

pytestmark = pytest.mark.slow

STUDY = {
    "samples.txt": "a b c",
    "draw.py": (
        "import os, random\nos.makedirs('draws', exist_ok=True)\n"
        "for name in open('samples.txt').read().split():\n"
        "    open(f'draws/{name}.txt', 'w').write(str(random.random() * int(os.environ['SCALE'])))\n"
        "print(random.random())"
    ),
    "mix.py": (
        "import glob, random, time\ntotal = sum(float(open(name).read()) for name in sorted(glob.glob('draws/*')))\n"
        "open('mix.txt', 'w').write(f'{total} {random.random()} {time.time()}')\nprint(random.random())"
    ),
}
SAVE = "run --save --seed 7 --env SCALE=10 draw.py --then mix.py"
RESULTS = ("draws/a.txt", "draws/b.txt", "draws/c.txt", "mix.txt")


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


@pytest.fixture(scope="module")
def network():
    with native_visible(), running(4) as started:
        yield started


@pytest.fixture
def user(author, network, capfd, monkeypatch):
    command = cli_for(capfd, monkeypatch, network.home)
    return lambda line: command(*shlex.split(line))


def take_results(folder=Path()):
    """Return the results, and remove them, so that the next run has to write them."""
    results = {name: (folder / name).read_bytes() for name in RESULTS}
    for name in RESULTS:
        (folder / name).unlink()
    return results


def test_a_named_program_gets_the_saved_seed_clock_and_options(author):
    write({**STUDY, "other.py": "import os, random, time; print(random.random(), time.time(), os.getenv('SCALE'))"})
    saved = author.run(SAVE).out.split()
    fix_clock()
    done = author.publish("draw.py")
    assert (done.out.split(), read_field(done, "options")) == (saved[:1], "env, seed from quorate.toml")
    assert quorate.make_bundle("draw.py", "../python.zip").stdout.decode().split() == saved[:1]
    assert author.publish("--seed 8 draw.py").out.split() != saved[:1]

    other = author.publish("other.py").out
    shutil.rmtree("../cache")
    assert other == author.run("run --save other.py").out
    assert other.endswith(" None\n")


def test_a_run_that_is_no_project_run_ignores_the_saved_seed(author):
    write({"a.py": "import random; print(random.random())"})
    saved = author.run("run --save --seed 7 a.py").out
    assert author.run("run --force").out == saved != author.run("run --here --runtime native a.py").out


@pytest.mark.parametrize("option", ['env = ["PRIVATE"]', 'file = ["absent.txt"]'])
def test_a_saved_option_that_cannot_be_used_does_not_stop_a_named_program(author, monkeypatch, option):
    monkeypatch.setenv("PRIVATE", "value")
    write({"a.py": "import os; print(os.getenv('PRIVATE'))", "quorate.toml": f'program = "a.py"\n{option}'})
    done = author.publish("--allow unsent-variables a.py")
    assert (done.out, "only the seed and the clock" in done.err) == ("None\n", True)
    assert quorate.make_bundle("a.py", BUNDLE, allow=["unsent-variables"]).stdout == b"None\n"


def test_four_providers_and_a_clone_get_the_bytes_of_this_machine(author, user, monkeypatch, tmp_path):
    write({**STUDY, "notes.txt": "these stay here"})
    author.run(SAVE)
    fix_clock()
    printed = author.run().out
    lock = Path("quorate.lock").read_text()
    expected = take_results()
    assert "samples.txt" in user("run --away").err  # nothing leaves without consent
    done = user("run --away --send-needed --replication 4 --json")
    said = json.loads(done.out)
    assert (said["output"], take_results(), Path("quorate.lock").read_text()) == (printed, expected, lock), done
    assert user(f"receipt {said['job']} --bundle {BUNDLE}").code == 0
    assert (read_bundle("out/"), "notes.txt" in read_bundle("in/")) == (expected, False)

    author.run()
    git = "git -c user.name=a -c user.email=a@example.org"
    subprocess.run(f"git init -q && git add . && {git} commit -qm a && git clone -q . ../clone", shell=True, check=True)
    keep_records_in(tmp_path / "other cache", monkeypatch)
    with contextlib.chdir("../clone"):
        assert (author.run("publish ../clone.zip").out, take_results()) == (printed, expected)


def test_providers_return_the_tree_of_a_project_and_its_receipt_covers_that(author, user):
    write({"a.sh": "mkdir plots; echo 'echo built' > tool; chmod +x tool", "b.sh": "./tool"})
    author.run("run --save --out first a.sh --then b.sh")
    said = json.loads(user("run --away --send-needed --replication 4 --json --out away").out)
    assert (said["output"], os.listdir("away/plots"), os.access("away/tool", os.X_OK)) == ("built\n", [], True)
    assert user(f"receipt {said['job']} --bundle {BUNDLE}").code == 0
    author.require_same_rerun()
    Path("../forged.zip").write_bytes(packed(with_result_tree(read_bundle())))
    assert "a job with other outputs" in quorate.verify_bundle("../forged.zip").line


def test_providers_do_not_get_an_old_result(author, user):
    write(STUDY)
    author.run(SAVE)
    fix_clock()
    write({"samples.txt": "a b"})
    done = user("run --away --send-needed")
    assert (done.code, "no step writes these old results any more" in done.err) == (0, True), done
    mixed = Path("mix.txt").read_text()
    assert (author.run("run --force").out, Path("mix.txt").read_text()) == (done.out, mixed)


def test_only_a_typed_option_sends_a_project_and_never_with_withheld_files(author, user):
    write({"a.py": "print(len(open('p.csv').read()))", "p.csv": "name\nAnna Example\n"})
    author.run("run --save a.py")
    jobs = user("list --json").out
    for options, words in {
        "--replication 4": "quorate run --away",
        "--away --public": "--public cannot be used",
        "--away --here": "--away cannot be used with --here",
        f"--away --bundle {BUNDLE}": "quorate receipt --bundle",
        "--away --withhold p.csv": "--withhold",
    }.items():
        done = user(f"run {options}")
        assert (done.code != 0, words in " ".join(done.err.split())) == (True, True), done
    saved = Path("quorate.toml").read_text()
    write({"quorate.toml": f"{saved}away = true\n"})
    assert "away" in user("run").err
    write({"quorate.toml": f'{saved}withhold = ["p.csv"]\n'})
    assert "cannot go to providers" in user("run --away --send-needed").err
    assert len(json.loads(user("list --json").out)["jobs"]) == len(json.loads(jobs)["jobs"])


def test_steps_that_need_one_sandbox_get_no_other_result_from_providers(author, user):
    write({"a.sh": "echo kept > /tmp/note", "b.sh": "cat /tmp/note || echo lost"})
    assert author.run("run --save a.sh --then b.sh").out == "kept\n"
    done = user("run --away")
    assert (done.code != 0, done.out, "links or files in /tmp" in " ".join(done.err.split())) == (True, "", True)


@pytest.mark.skipif(bool(explain_missing()), reason=explain_missing())
def test_a_host_and_slurm_get_the_bytes_of_this_machine(author):
    write(STUDY)
    author.run(SAVE)
    fix_clock()
    printed = author.run().out
    expected = take_results()
    with open_cluster() as cluster:
        cluster.write("study", {path.name: path.read_text() for path in Path().iterdir() if path.is_file()})
        assert (cluster.run("run --on login").stdout, take_results(cluster.project)) == (printed, expected)
        done = cluster.run('publish study.zip --disclose samples.txt --force --on login --slurm "--time 10"')
        assert (done.stdout, take_results(cluster.project)) == (printed, expected)
        shutil.copy(cluster.project / "study.zip", BUNDLE)
    assert read_bundle("out/") == expected
    author.require_same_rerun()


def test_a_clone_in_another_time_zone_gets_the_same_day(author, monkeypatch):
    write({"a.py": "import datetime; print(datetime.date.fromtimestamp(1_700_000_000))"})
    monkeypatch.setenv("TZ", "Asia/Tokyo")
    assert author.run("run --save a.py").out == "2023-11-15\n"
    shutil.rmtree("../cache")
    monkeypatch.setenv("TZ", "UTC")
    done = author.run()
    assert (done.out, "time zone Asia/Tokyo" in done.err) == ("2023-11-15\n", True)
    assert author.run("run --env TZ=America/Lima").out == "2023-11-14\n"
    assert 'time_zone = "Asia/Tokyo"' in Path("quorate.lock").read_text()
    write({"quorate.lock": 'format = 1\ntime_zone = "../../../etc/localtime"'})
    assert "line 2" in author.attempt("run").err


def test_a_withheld_file_outside_the_project_keeps_it_from_providers(author, user):
    write({"a.py": "import sys; print(len(sys.stdin.read()))", "../p.csv": "name\nAnna Example\n"})
    author.run("run --save --withhold ../p.csv --input ../p.csv a.py")
    assert "cannot go to providers" in " ".join(user("run --away").err.split())
    write({"quorate.toml": 'program = "a.py"\nwithhold = ["../p.csv"]\n'})  # the project's files may derive from it
    assert "cannot go to providers" in " ".join(user("run --away").err.split())


def test_a_saved_consent_sends_no_file_and_a_later_command_saves_no_result_as_an_input(author, user):
    write({"a.py": "open('n.txt', 'w').write(open('data.txt').read())", "data.txt": "1"})
    author.run("run --save --send-needed a.py")
    assert "data.txt" in user("run --away").err
    job = json.loads(user("run --away --send-needed --json").out)["job"]
    assert "--out" in user(f"result {job}").err
    assert (user(f"result {job} --out ../later").code, Path("../later/n.txt").read_text()) == (0, "1")


def test_the_advice_about_files_for_providers_names_no_old_result(author, user):
    fills = "if not os.path.exists('fit.txt'):\n    open('fit.txt', 'w').write(open('raw.txt').read())"
    write({"fit.py": f"import os\n{fills}", "show.py": "print(open('fit.txt').read())", "raw.txt": "3"})
    author.run("run --save fit.py --then show.py")
    write({"raw.txt": "303"})
    advice = " ".join(user("run --away").err.split()).rpartition("type: quorate ")[2]
    assert (advice, user(advice).out) == ("run --file raw.txt --away", "303\n")
