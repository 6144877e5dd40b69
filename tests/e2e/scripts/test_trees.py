"""Inputs and results are trees: a job leaves what the same commands leave without Quorate."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from tests.support.networks.network import running
from tests.support.programs.images import busybox_image, require_containers
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import write
from tests.support.terminal import cli_for

from quorate.api.error_codes import exit_code
from quorate.errors import InvalidField, JobFailed, RunTimeout
from quorate.node.deployment.configs import Switches

pytestmark = pytest.mark.slow

SHELL = """
for path in in/*; do
    if [ -L $path ]; then echo $path $(readlink $path); elif [ -x $path ]; then echo $path x; else echo $path; fi
done
mkdir -p res/none tmp usr/share
echo kept > tmp/a; echo kept > usr/share/b
echo 'echo hi' > res/tool; chmod +x res/tool
cp in/v1.csv res/copy.csv; cp in/tool res/copied-tool
chmod +x in/v1.csv; chmod -x in/tool
echo more >> in/latest.csv
ln -s res/copy.csv latest; ln -s ../in/v1.csv res/input; ln -s res best
rm -r in/old; mv in/draft.txt res/final.txt; rm in/only/file
"""
PYTHON = """
import os, shutil
print([(name, os.path.islink(f"in/{name}")) for name in sorted(os.listdir("in"))])
os.makedirs("res/none")
open("in/latest.csv", "a").write("more")
open("res/v2.txt", "w").write("2")
os.symlink("res/v2.txt", "latest")
open("tool.tmp", "w").write("echo hi")
os.chmod("tool.tmp", os.stat("tool.tmp").st_mode | 0o700)
os.rename("tool.tmp", "res/tool")
shutil.rmtree("in/old")
os.rename("in/draft.txt", "res/final.txt")
"""
CONTAINER = "--container ../tool.tar --file job.sh --dir in -- sh job.sh"


@pytest.fixture(scope="module")
def network():
    require_containers()
    with native_visible("python-small"), running(3, switches=Switches(containers=True)) as started:
        yield started


@pytest.fixture
def typed(network, capfd, monkeypatch, tmp_path):
    (tmp_path / "tool.tar").write_bytes(busybox_image("chmod", "cp", "mv", "readlink", "rm"))
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    write({"in/v1.csv": "1", "in/tool": "", "in/old/a": "a", "in/only/file": "", "in/draft.txt": "draft"})
    write({"job.sh": SHELL, "job.py": PYTHON})
    Path("in/tool").chmod(0o755)
    Path("in/empty").mkdir()
    Path("in/latest.csv").symlink_to("v1.csv")
    cli = cli_for(capfd, monkeypatch, network.home)

    def type_line(line, is_refused=False):
        done = cli(*shlex.split(line))
        assert (done.code != 0) == is_refused, done
        return done

    return type_line


def describe(top):
    def describe_entry(path):
        if path.is_symlink():
            return os.readlink(path)
        return None if path.is_dir() else (path.read_text(), bool(path.stat().st_mode & 0o100))

    return {str(path.relative_to(top)): describe_entry(path) for path in Path(top).rglob("*")}


def run_plainly(*command):
    plain = shutil.copytree(".", "../plain", symlinks=True)
    return subprocess.check_output(command, cwd=plain, text=True, env={**os.environ, "LC_ALL": "C"}), describe(plain)


@pytest.mark.parametrize(
    ("options", "command"),
    [
        ("--dir in job.sh", ("sh", "job.sh")),
        ("--here --dir in job.sh", ("sh", "job.sh")),
        (f"--repeatable {CONTAINER}", ("sh", "job.sh")),
        ("--runtime python-small --dir in job.py", (sys.executable, "job.py")),
    ],
)
def test_a_job_sees_and_leaves_the_tree_of_the_plain_program(typed, options, command):
    printed, tree = run_plainly(*command)
    done = typed(f"run {options}")
    assert done.out == printed
    assert describe(".") == tree
    assert not re.search("left out|permissions|as a copy|removed or renamed", done.err)
    typed("undo")
    assert [Path(path).read_text() for path in ("in/old/a", "in/draft.txt", "in/v1.csv")] == ["a", "draft", "1"]


def test_another_directory_for_the_results_leaves_the_inputs_alone(typed):
    before = describe(".")
    typed(f"run --out ../out {CONTAINER}")
    assert describe(".") == before
    assert describe("../out").items() >= {"res/none": None, "best": "res", "res/tool": ("echo hi\n", True)}.items()


def test_a_link_to_an_input_leads_to_it_from_another_directory(typed):
    write({"../far.txt": "far"})
    typed("run --out ../out --container ../tool.tar --dir in -- sh -c 'ln -s in/draft.txt one; ln -s in/old all'")
    assert describe("../out") == {"one": "../project/in/draft.txt", "all": "../project/in/old"}
    error = typed("run --out ../out --container ../tool.tar --file ../far.txt -- ln -s far.txt f", is_refused=True).err
    assert "put that input at ../out/far.txt" in " ".join(error.split())
    shutil.copy("../far.txt", "../out")
    typed("result --out ../out")
    typed("run --container ../tool.tar --dir in --each ../far.txt -- sh -c 'ln -s {} own; ln -s in/v1.csv shared'")
    assert [Path("elements/far", name).read_text() for name in ("own", "shared")] == ["far", "1"]


@pytest.mark.parametrize(("command", "name"), [("ln -s /bin/sh shell", "shell"), ("mkdir /out; :>/out/t", "/out/t")])
def test_what_cannot_return_fails_the_command_after_the_rest_is_saved(typed, command, name):
    line = f"--container ../tool.tar -- sh -c 'echo 1 > rest; {command}'"
    error = " ".join(typed(f"run {line}", is_refused=True).err.split())
    assert f"the program left {name}," in error
    assert "--allow lost-files" in error
    assert Path("rest").read_text() == "1\n"
    files = json.loads(typed("result --json", is_refused=True).out)["files"]
    assert [(file["path"], file["how"]) for file in files] == [("rest", "same"), (name, "lost")]
    typed(f"run --allow lost-files {line}")


def test_saving_from_python_needs_the_same_word(typed, network):
    line = "run --json --container ../tool.tar -- sh -c ': > rest; mkfifo pipe'"
    result = network.client().wait(json.loads(typed(line, is_refused=True).out)["job"])
    for allow, said in (([], "the program left pipe"), (["lost"], "nothing that saving can allow")):
        with pytest.raises(InvalidField, match=said):
            result.save("../out", allow=allow)
    assert result.save("../out", allow=["lost-files"]) == [Path("../out/rest")]


def test_a_file_is_not_deleted_for_its_namesake_from_elsewhere(typed):
    shutil.copytree("in", "../backup/in", symlinks=True)
    typed("run --container ../tool.tar --dir ../backup/in -- rm in/draft.txt")
    assert Path("in/draft.txt").exists()


def test_a_pattern_of_the_vote_can_name_a_link_or_an_empty_directory(typed):
    noise = "ln -s in/v1.csv $(cat /proc/sys/kernel/random/uuid)"
    command = f"sh -c 'mkdir none; ln -s in/v1.csv first; {noise}'"
    typed(f"run --container ../tool.tar --dir in --vote-on none --vote-on first -- {command}")
    assert (os.listdir("none"), os.readlink("first")) == ([], "in/v1.csv")


def test_each_run_gets_its_mode_and_returns_its_tree(typed):
    command = "sh -c '[ -x {} ] && mkdir none && : > v && ln -s v latest'"
    for _ in range(2):
        typed(f"run --force --container ../tool.tar --each in/tool -- {command}")
    (folder,) = {path.parent for path in Path("elements").rglob("latest")}
    assert describe(folder) == {"none": None, "v": ("", False), "latest": "v"}


@pytest.mark.parametrize("command", ["run", "submit"])
def test_a_changed_mode_or_link_repeats_a_finished_run(typed, network, command):
    write({"own": "", "in/v2.csv": "1"})
    script = "mkdir tmp; (readlink in/latest.csv; [ -x {} ] && echo x; echo) > tmp/seen"

    def run():
        before = len(network.client().list())
        done = typed(f"{command} --json --container ../tool.tar --dir in --each own -- sh -c '{script}'")
        if command == "submit":
            typed(f"status {json.loads(done.out)['batch']} --watch")
        return Path("elements/own/tmp/seen").read_text().split(), len(network.client().list()) - before

    assert [run(), run()] == [(["v1.csv"], 1), (["v1.csv"], 0)]
    Path("own").chmod(0o755)
    assert run() == (["v1.csv", "x"], 1)
    Path("in/latest.csv").unlink()
    Path("in/latest.csv").symlink_to("v2.csv")
    assert run() == (["v2.csv", "x"], 1)


def test_code_that_each_run_generates_is_saved_or_fails_the_command(typed):
    line = "--container ../tool.tar --each in/tool -- sh -c ': > made.py; : {}'"
    assert "--out NEW_DIRECTORY" in " ".join(typed(f"run {line}", is_refused=True).err.split())
    assert not Path("elements/tool/made.py").exists()
    typed(f"run --out ../out {line}")
    typed(f"run --here {line}")
    assert Path("elements/tool/made.py").exists()
    assert Path("../out/elements/tool/made.py").exists()


def test_the_bundle_of_a_receipt_reruns_with_the_tree(typed):
    write({"job.sh": "[ -L in/latest.csv ] && [ -x in/tool ] && [ ! -x in/v1.csv ] && mkdir none"})
    typed("run --dir in job.sh")
    typed("receipt --disclose in --bundle ../job.zip")
    typed("verify ../job.zip")
    typed("rerun ../job.zip")


@pytest.mark.parametrize(
    ("limit", "wait", "error"),
    [
        ("--runtime native --run-seconds 5", "__import__('signal').pause()", RunTimeout),
        ("--runtime python-small --fuel 2e9", "pass", JobFailed),
    ],
)
def test_a_local_run_at_its_limit_keeps_its_checkpoint_apart(typed, limit, wait, error):
    write({"job.py": f"with open('state', 'w') as file: file.write('new')\nwhile True: {wait}", "state": "old"})
    assert typed(f"run --here {limit} job.py", is_refused=True).code == exit_code(error(""))
    assert [path.read_text() for path in (Path("state"), *Path().glob("unfinished-*/state"))] == ["old", "new"]


CHECKPOINT = "--container ../tool.tar --repeatable -- sh -c 'cat /proc/uptime > state; echo epoch; %s'"


@pytest.mark.parametrize(
    ("options", "wait", "error"),
    [
        ("--run-seconds 2", "sleep 60", RunTimeout),
        ("--run-seconds 2 --public --proof trust", "sleep 60", RunTimeout),
        ("--fuel 3e8", "while :; do :; done", JobFailed),
        ("--fuel 3e8 --vote-on state", "while :; do :; done", JobFailed),
    ],
)
def test_a_sandbox_at_its_limit_returns_the_files_of_one_provider(typed, network, options, wait, error):
    write({"state": "old"})
    done = typed(f"run {options} {CHECKPOINT % wait}", is_refused=True)
    (folder,) = Path().glob("unfinished-*")
    assert (done.code, done.out, Path("state").read_text()) == (exit_code(error("")), "", "old")
    assert f"one provider's, and unchecked, in {folder}/" in " ".join(done.err.split())
    assert (folder / "stdout.txt").read_text() == "epoch\n"
    assert (folder / "files/state").read_text() != "old"
    typed("result --out ../again", is_refused=True)
    assert describe(f"../again/{folder}") == describe(folder)
    view = network.client().status(folder.name.removeprefix("unfinished-"))
    assert (view.round, view.agreed) == (1, 3 if error is JobFailed else 0)  # a timeout is still no vote


def test_each_run_at_its_time_limit_returns_its_files(typed):
    typed(f"run --run-seconds 2 --each in/tool {CHECKPOINT % 'sleep 60; : {}'}", is_refused=True)
    assert len([*Path("unchecked-elements").rglob("unfinished-*/files/state")]) == 1


def test_providers_agree_on_the_files_of_a_module_without_fuel(typed):
    write({"job.py": "with open('state', 'w') as file: file.write('new')\nwhile True: pass"})
    done = typed("run --runtime python-small --fuel 2e9 job.py", is_refused=True)
    assert "unchecked" not in done.err
    assert [path.read_text() for path in Path().glob("unfinished-*/state")] == ["new"]


@pytest.mark.parametrize("program", ["--container ../tool.tar -- sh ", "", "--runtime python-small "])
def test_a_data_set_has_its_empty_directories(typed, program):
    write({"set/a": "1", "see.sh": "echo set/*", "see.py": "import glob\nprint(*sorted(glob.glob('set/*')))"})
    Path("set/none").mkdir()
    script = "see.py" if "python" in program else "see.sh"
    sent = "--file see.sh" if "container" in program else ""
    assert typed(f"run --data ./set {sent} {program}{script}").out == "set/a set/none\n"
    typed("data add set --name stored")
    shutil.rmtree("set")
    assert typed(f"run --data stored {sent} {program}{script}").out == "set/a set/none\n"


@pytest.mark.parametrize("runtime", ["python-small", "native"])
def test_an_empty_directory_above_the_working_directory_returns(typed, runtime):
    write({"job.py": "import os\nos.makedirs('../figures/none')"})
    typed(f"run --here --runtime {runtime} --out ../out job.py")
    assert [*describe("../out")] == ["outside", "outside/1", "outside/1/figures", "outside/1/figures/none"]
