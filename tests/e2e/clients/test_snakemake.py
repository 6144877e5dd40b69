"""The real Snakemake runs workflows on a local network."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import sysconfig
from collections.abc import Iterator
from pathlib import Path
from textwrap import dedent

import pytest
from tests.support.commands import quorate
from tests.support.networks.network import Network, running, until
from tests.support.patience import HUNG_S
from tests.support.programs.images import require_containers

from quorate.execute.containers.packing import layer_of_programs, oci_archive, tar_of
from quorate.execute.sandbox.command import LARGE_INPUT_DATE_S
from quorate.execute.sandbox.selftest import read_shared_libraries
from quorate.node.deployment.configs import Switches

pytest.importorskip("snakemake", reason="the plugin needs the extra [snakemake]")
pytestmark = pytest.mark.slow

PROGRAMS = ("bash", "cat", "chmod", "cp", "head", "ln", "mkdir", "mv", "rm", "sleep", "sort", "stat", "touch", "wc")


@pytest.fixture(scope="module")
def net() -> Iterator[Network]:
    require_containers()
    with running(3, switches=Switches(containers=True)) as started:
        yield started


@pytest.fixture(scope="module")
def image(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("image") / "tools.tar"
    path.write_bytes(oci_archive([layer_of_programs(*PROGRAMS)], {}))
    return path


class Workflow:
    def __init__(self, net: Network, image: Path, folder: Path) -> None:
        self.folder = folder
        self.image = image
        self._home = net.home
        self._client = net.client()
        self._earlier = {view.job for view in self._client.list()}

    def write(self, path: str, text: str) -> None:
        (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / path).write_text(dedent(text))

    def read(self, path: str) -> str:
        return (self.folder / path).read_text()

    def start(self, *options: str) -> subprocess.Popen[str]:
        command = [sys.executable, "-m", "snakemake", "--executor", "quorate", "--jobs", "4", "--scheduler", "greedy"]
        return subprocess.Popen(
            [*command, "--quorate-image", str(self.image), *options],
            cwd=self.folder,
            env=os.environ | {"QUORATE_HOME": str(self._home)},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )

    def run(self, *options: str, exit_code: int = 0) -> str:
        process = self.start(*options)
        printed, _ = process.communicate(timeout=HUNG_S)
        assert process.returncode == exit_code, printed
        return printed

    def list_jobs(self) -> list:
        return [view for view in self._client.list() if view.job not in self._earlier]


@pytest.fixture
def flow(net: Network, image: Path, tmp_path: Path) -> Workflow:
    (tmp_path / "flow").mkdir()
    return Workflow(net, image, tmp_path / "flow")


def test_a_workflow_runs_with_a_vote_and_a_receipt_for_each_step(net: Network, flow: Workflow) -> None:
    flow.write("../fruit.txt", "pear\napple\n")
    flow.write("ignored.yaml", "dependencies: [coreutils]\n")
    flow.write("head.txt", "fruit\n")
    flow.write("scripts/join.sh", 'cat "${snakemake_params[head]}" ${snakemake_input[0]} > "${snakemake_output[0]}"\n')
    flow.write(
        "Snakefile",
        """
        rule join:
            input: lambda wildcards: checkpoints.split.get().output[0] + "/a=1.txt"
            output: "joined.txt"
            params: head=os.path.abspath("head.txt")
            script: "scripts/join.sh"
        checkpoint split:
            input: "tmp/sorted.txt"
            output: directory("parts"), directory("empty"), touch("split.done"), "link.txt"
            shell: "mkdir parts empty; cat {input} > parts/a=1.txt; ln -s parts/a=1.txt link.txt"
        rule sort:
            input: "../fruit.txt"
            output: temp("tmp/sorted.txt")
            log: "logs/sort.log"
            benchmark: "sort.tsv"
            conda: "ignored.yaml"
            resources: mem_mib=300, runtime=5
            shell: "sort -T {resources.tmpdir} {input} > {output}; echo logged > {log}; echo printed; echo > side"
        """,
    )
    printed = flow.run()
    assert flow.read("joined.txt") == "fruit\napple\npear\n"
    assert flow.read("link.txt") == "apple\npear\n"
    assert flow.read("logs/sort.log") == "logged\nprinted\n"
    assert [name for name in ("tmp/sorted.txt", "side", "empty") if (flow.folder / name).exists()] == ["empty"]
    assert printed.count("3 of 3 agree") == 3
    assert "does not declare 'side'" in printed
    assert "UNCHECKED" not in printed
    assert printed.count("no wrong result is accepted") == 1
    assert printed.index("no wrong result is accepted") < printed.index("Execute 1 jobs")
    assert printed.index("providers of each job can read") < printed.index("Execute 1 jobs")
    (first,) = [view for view in flow.list_jobs() if view.name == "sort"]
    assert (first.memory_bytes_max, first.run_ms_max) == (300 * 2**20, 300_000)
    receipts = [line.split("\t")[0] for line in flow.read("quorate-receipts/steps.tsv").splitlines()]
    assert len(receipts) == 3
    assert quorate(net.home, "verify", str(flow.folder / receipts[0])).returncode == 0
    assert "Nothing to be done" in flow.run()


def test_a_rule_that_measures_a_duration_fails_with_fixes_that_work(flow: Workflow) -> None:
    flow.write(
        "Snakefile",
        """
        rule timed:
            output: "took"
            log: "timed.log"
            shell: "echo begun > {log}; {{ time :; }} 2> {output}"
        """,
    )
    printed = flow.run(exit_code=1)
    for words in ("measured a duration", "--quorate-simulated-clock timed", "--quorate-local timed"):
        assert words in printed
    assert (flow.read("timed.log"), (flow.folder / "took").exists()) == ("begun\n", False)
    flow.run("--quorate-simulated-clock", "timed")
    assert "real" in flow.read("took")
    flow.run("--forceall", "--quorate-local", "timed")
    assert len(flow.list_jobs()) == 1


def test_the_files_that_a_command_names_are_sent(flow: Workflow) -> None:
    flow.write("scripts/join.sh", '#!/bin/bash\ncat "${1#*=}" "$2"\n')
    (flow.folder / "scripts/join.sh").chmod(0o755)
    for path in ("first.txt", "second.txt", "../outside.txt"):
        flow.write(path, f"{path}\n")
    flow.write(
        "Snakefile",
        """
        rule join:
            output: "joined.txt"
            shell:
                "scripts/join.sh --head=first.txt {workflow.basedir}/second.txt > {output}; "
                "cat ../outside.txt >> {output} || cat first.*"
        """,
    )
    flow.run()
    assert flow.read("joined.txt") == "first.txt\nsecond.txt\n"


def test_a_rule_sees_the_dates_and_permissions_of_its_inputs(flow: Workflow) -> None:
    modes = {"data/it's": 0o640, "data/tool": 0o755, "data": 0o750, "tmp/index": 0o444, "../outside": 0o600}
    for date_s, (path, mode) in enumerate(modes.items(), 1_500_000_000):
        if path != "data":
            flow.write(path, "content")
        (flow.folder / path).chmod(mode)
        os.utime(flow.folder / path, (0, date_s + 0.5))
    layers = [layer_of_programs(*PROGRAMS), tar_of({"etc/ld.so.preload": b""})]
    (flow.folder / "unpinned.tar").write_bytes(oci_archive(layers, {}))
    listing = "stat -c '%n %F %a %Y' data data/* tmp/index ../outside"
    flow.write(
        "Snakefile",
        f"""
        rule disk:
            input: "data", "tmp/index", "../outside"
            output: directory("disk")
            shell: "mkdir {{output}}; {listing} > {{output}}/seen; cp data/tool {{output}}/.tool"
        use rule disk as memory with:
            output: directory("memory")
            resources: mem_mib=300, disk_mib=100
        use rule disk as unpinned with:
            output: directory("unpinned")
            container: "unpinned.tar"
        """,
    )
    printed = flow.run("disk", "memory", "unpinned")
    assert printed.count("3 of 3 agree") == 3
    assert "does not" not in printed  # no input has come back as an undeclared file
    assert [log.read_text() for log in (flow.folder / ".snakemake/quorate/logs").iterdir()] == ["", "", ""]
    expected = subprocess.check_output(["bash", "-c", listing], cwd=flow.folder, text=True)
    for rule in ("disk", "memory", "unpinned"):
        assert flow.read(f"{rule}/seen") == expected, rule
        tool, seen = ((flow.folder / rule / name).stat() for name in (".tool", "seen"))
        assert (tool.st_mode & 0o100, seen.st_mode & 0o100, tool.st_mtime_ns) == (0o100, 0, seen.st_mtime_ns)


def test_a_large_input_is_not_copied_for_its_date_and_its_index_is_newer(flow: Workflow) -> None:
    for date_s, name in enumerate(("large", "index"), 1_500_000_000):
        flow.write(name, "content")
        os.truncate(flow.folder / name, 70_000_000 if name == "large" else 1)
        os.utime(flow.folder / name, (date_s, date_s))
    flow.write("Snakefile", 'rule look:\n    output: "seen"\n    shell: "stat -c %Y large index > seen"\n')
    assert "rule look does not see the dates and permissions of its large inputs" in flow.run()
    assert flow.read("seen").split() == [str(LARGE_INPUT_DATE_S), "1500000001"]


def test_outputs_and_logs_may_be_outside_the_working_directory(flow: Workflow) -> None:
    flow.write(
        "Snakefile",
        """
        rule copy:
            input: "../results/parts", os.path.abspath("../a=1.txt")
            output: "../results/joined.txt"
            shell: "cat {input[0]}/part {input[1]} > {output}"
        rule make:
            output: directory("../results/parts"), os.path.abspath("../a=1.txt")
            log: "../logs/make.log"
            shell: "mkdir {output[0]}; echo 1 > {output[0]}/part; echo 2 > {output[1]}; echo logged > {log}"
        """,
    )
    assert not re.search("not returned|left out|does not declare", flow.run())
    assert flow.read("../results/joined.txt") == "1\n2\n"
    assert flow.read("../logs/make.log").startswith("logged\n")


def test_what_a_job_does_not_get_or_return_is_named_once(flow: Workflow, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CUTOFF", "from the shell")
    monkeypatch.setenv("UNCHANGED", "from the shell")
    flow.write(
        "Snakefile",
        """
        os.environ.update(CUTOFF="7", DECLARED="8")
        envvars: "DECLARED"
        onstart: os.environ["LATE"] = "9"
        rule check:
            input: "1.txt", "2.txt"
            shell: "cat {input}"
        rule count:
            output: "{number}.txt"
            log: directory("logs/{number}"), "logs/{number}.log"
            shell:
                "echo ${{CUTOFF-none}} $DECLARED > {output}; mkdir /opt; echo > /opt/report; "
                "mkdir -p {log[0]}/deep; echo detail > {log[0]}/deep/trace; echo printed; "
                "[ {output} = 1.txt ] || head -c 70000000 /dev/zero > {log[1]}"
        """,
    )
    printed = flow.run()
    assert flow.read("1.txt") == "none 8\n"
    assert flow.read("logs/1/deep/trace") == "detail\n"
    assert flow.read("logs/1.log").startswith("printed\n")
    before, _, after = printed.partition("3 of 3 agree")
    assert re.findall("with `envvars: (.*)`", before) == ["'CUTOFF'", "'LATE'"]
    assert re.findall(r"rule (\w+) has no outputs.*`localrules: \1`", before) == ["check"]
    assert "envvars" not in after
    assert "localrules" not in after
    assert printed.count("rule count: not returned, because only the working directory is: '/opt/report'") == 1
    assert re.findall("rule count: not returned, because .* logs .*: (.*);", printed) == ["'logs/2.log'"]
    assert "does not declare" not in printed


def test_a_new_image_repeats_the_steps_that_the_old_one_has_run(flow: Workflow) -> None:
    def save_image(name: str, edition: str) -> None:
        archive = oci_archive([layer_of_programs(*PROGRAMS)], {"config": {"Env": [f"EDITION={edition}"]}})
        (flow.folder / name).write_bytes(archive)

    flow.write(
        "Snakefile",
        """
        container: config["image"]
        rule all:
            input: "renewed", "unrecorded", lambda _: Path(checkpoints.choose.get().output[0]).read_text().split()
        checkpoint choose:
            output: "chosen"
            shell: "echo $EDITION.txt > {output}"
        rule write:
            output: "{name,renewed|unrecorded|.*txt}"
            shell: "echo ${{EDITION-local}} > {output}"
        """,
    )
    flow.write("unrecorded", "by hand\n")
    save_image("tools.tar", "old")
    flow.run("--config", "image=tools.tar")
    local = [sys.executable, "-m", "snakemake", "renewed", "--force", "--cores", "1", "--config", "image=tools.tar"]
    subprocess.run(local, cwd=flow.folder, capture_output=True, check=True)
    (flow.folder / "tools.tar").rename(flow.folder / "renamed.tar")
    assert "Nothing to be done" in flow.run("--config", "image=renamed.tar")
    assert flow.run("--config", "image=tools.tar").count("the outputs of tools.tar stay") == 1

    save_image("tools.tar", "new")
    flow.run("--config", "image=tools.tar")
    names = ("chosen", "old.txt", "new.txt", "renewed", "unrecorded")
    assert [flow.read(name).strip() for name in names] == ["new.txt", "old", "new", "local", "by hand"]
    assert len(flow.list_jobs()) == 5


def test_touched_directories_links_and_absolute_paths_work_in_any_image(flow: Workflow) -> None:
    flow.write("in/numbers", "1 2 3\n")
    os.utime(flow.folder / "in/numbers", (0, 1_500_000_000))
    own = {"in/numbers": b"stale", "in/stale": b"", "occupied/stale": b"", "table": b"the image's\n"}
    layer = tar_of({f"{flow.folder}/{name}".lstrip("/"): content for name, content in own.items()})
    (flow.folder / "occupied.tar").write_bytes(oci_archive([layer_of_programs(*PROGRAMS), layer], {}))
    flow.write(
        "Snakefile",
        """
        rule free:
            input: os.path.abspath("in")
            output: directory(os.path.abspath("free")), touch(directory("free.done"))
            log: os.path.abspath("free.log")
            shell:
                "mkdir {output[0]} {output[0]}/first; cd {output[0]}; stat -c '%F %s %Y' {input}/* > first/seen; "
                "ln -s first latest; ln -s ../../in/numbers first/.numbers; cat ../table > {log} || echo none > {log}"
        use rule free as occupied with:
            output: directory(os.path.abspath("occupied")), touch(directory("occupied.done"))
            log: os.path.abspath("occupied.log")
            container: "occupied.tar"
        """,
    )
    printed = flow.run("free", "occupied")
    for rule, logged in (("free", "none"), ("occupied", "the image's")):
        assert sorted(os.listdir(flow.folder / rule)) == [".snakemake_timestamp", "first", "latest"]
        assert flow.read(f"{rule}/latest/seen") == "regular file 6 1500000000\n"
        assert flow.read(f"{rule}/latest/.numbers") == "1 2 3\n"
        assert flow.read(f"{rule}.log").splitlines()[0] == logged
        assert (flow.folder / f"{rule}.done").is_dir()
    assert not re.search("not returned|left out|does not declare", printed), printed


@pytest.mark.parametrize("options", [(), ("--quorate-unchecked", "links", "undeclared", "outside", "wide")])
def test_an_output_that_is_a_link_stays_one_or_fails_its_rule(flow: Workflow, options: tuple[str, ...]) -> None:
    for path in ("in/a", "mixed/a", "mixed/.secret", "../far"):
        flow.write(path, "1\n")
    flow.write(
        "Snakefile",
        """
        rule all:
            input: "out/relative", "undeclared", "outside", "wide"
        rule links:
            input: "in/a"
            output: "out/relative", "out/absolute", directory("folder"), "tool"
            shell: "ln -s ../in/a out/relative; ln -s $PWD/in/a out/absolute; ln -s in folder; :>tool; chmod +x tool"
        rule undeclared:
            output: "undeclared"
            shell: "echo 1 > side; ln -s side {output}"
        rule outside:
            input: os.path.abspath("../far")
            output: "outside"
            shell: "ln -s {input} {output}"
        rule wide:
            input: "mixed/a"
            output: directory("wide")
            shell: "ln -s mixed {output}"
        """,
    )
    printed = flow.run("all", "--keep-going", *options, exit_code=1)
    links = {name: os.readlink(flow.folder / name) for name in ("out/relative", "out/absolute", "folder")}
    assert links == {"out/relative": "../in/a", "out/absolute": "../in/a", "folder": "in"}
    assert os.access(flow.folder / "tool", os.X_OK)
    for rule in ("undeclared", "outside", "wide"):
        assert re.search(f"cannot be returned in '{rule}'.* --quorate-local {rule}", printed), printed
        assert not os.path.lexists(flow.folder / rule)
    flow.run("all", "--quorate-local", "undeclared", "outside", "wide")


def test_a_python_script_needs_no_snakemake_in_its_image(flow: Workflow) -> None:
    library = Path(sysconfig.get_path("stdlib"))
    modules = [path for path in library.rglob("*.py") if not {"test", "site-packages", "idlelib"} & set(path.parts)]
    files = {f"python/lib/{library.name}/{path.relative_to(library)}": path.read_bytes() for path in modules}
    extensions = sorted(library.glob("lib-dynload/*.so"))
    files |= {f"python/lib/{library.name}/lib-dynload/{path.name}": path.read_bytes() for path in extensions}
    for path in library.glob("lib-dynload/zlib.*.so"):  # a Python from conda looks for libz in its own lib/
        needed = read_shared_libraries(str(path))
        files |= {f"python/lib/{Path(name).name}": content for name, content in needed.items() if "libz." in name}
    files["bin/python"] = Path(sys.executable).read_bytes()
    layers = [layer_of_programs(*PROGRAMS, sys.executable), tar_of(files)]
    (flow.folder / "python.tar").write_bytes(oci_archive(layers, {"config": {"Env": ["PYTHONHOME=/python"]}}))
    flow.write(
        "wrappers/greet/wrapper.py",
        """
        from snakemake.shell import shell
        shell("echo {snakemake.params.word} {snakemake.wildcards.name} > {snakemake.output}")
        """,
    )
    flow.write(
        "Snakefile",
        """
        container: "python.tar"
        rule greet:
            output: "{name}.txt"
            params: word="hello"
            wrapper: "file:wrappers/greet"
        """,
    )
    flow.write("wrappers/greet/environment.yaml", "dependencies: [python]\n")
    flow.run("ann.txt")
    assert flow.read("ann.txt") == "hello ann\n"


def test_failures_are_explained_and_unchecked_files_are_named(flow: Workflow) -> None:
    flow.write(".extra.txt", "more\n")
    flow.write(
        "Snakefile",
        """
        rule all:
            input: "last.txt", "extra.out"
        rule first:
            output: "first.txt"
            shell: "echo 1 > {output}; echo > side"
        rule middle:
            input: "first.txt"
            output: "middle.txt"
            run: shell("cat {input} > {output}")
        rule last:
            input: "middle.txt"
            output: "last.txt"
            shell: "cat {input} > {output}"
        rule extra:
            output: "extra.out"
            retries: 1
            shell: "cat $(echo .extra).txt > {output}"
        """,
    )
    printed = flow.run("--keep-going", "--quorate-unchecked", "first", "--quorate-local", "middle", exit_code=1)
    assert "or pass --quorate-files" in printed
    assert "No such file" in printed
    assert sorted(view.name for view in flow.list_jobs()) == ["extra", "extra", "first", "last"]
    assert not (flow.folder / "side").exists()
    printed = flow.run("--quorate-local", "middle", "--quorate-files", ".extra.txt")
    assert flow.read("extra.out") == "more\n"
    assert "depend on such a file: 'first.txt', 'last.txt', 'middle.txt'\n" in printed


def test_nothing_is_paid_for_refused_rules_or_beyond_the_budget(flow: Workflow) -> None:
    flow.write(
        "Snakefile",
        """
        rule gpu:
            input: "plain.txt"
            output: "gpu.txt"
            resources: gpu=1
            shell: "echo > {output}"
        rule plain:
            output: "plain.txt"
            shell: "echo > {output}"
        """,
    )
    assert "rule gpu cannot run on Quorate, because it needs the resource gpu; fix:" in flow.run(exit_code=1)
    assert "higher --quorate-budget" in flow.run("plain.txt", "--quorate-budget", "0.00001", exit_code=1)
    assert flow.list_jobs() == []
    flow.run("plain.txt", "--quorate-budget", "2")
    assert [view.price_max_micro <= 2_000_000 for view in flow.list_jobs()] == [True]


def test_an_interrupt_cancels_and_a_killed_run_does_not_pay_again(flow: Workflow) -> None:
    flow.write(
        "Snakefile", 'rule slow:\n    output: "out"\n    shell: "sleep {config[seconds]}; echo done > {output}"\n'
    )
    process = flow.start("--config", "seconds=300")
    until(lambda: any(view.round for view in flow.list_jobs()), 60, 0.1)
    process.send_signal(signal.SIGINT)
    process.communicate(timeout=HUNG_S)
    assert [view.state for view in flow.list_jobs()] == ["cancelled"]

    process = flow.start("--nolock", "--config", "seconds=2")
    until(lambda: sum(view.round > 0 for view in flow.list_jobs()) == 2, 60, 0.1)
    process.kill()
    process.communicate()
    flow.run("--rerun-incomplete", "--config", "seconds=2")
    assert flow.read("out") == "done\n"
    assert len(flow.list_jobs()) == 2


KILLED_RELEASE = """
import os, signal
from snakemake_executor_plugin_quorate import executor, steps

def write_script(*arguments, write=steps._write_script):
    yield from write(*arguments)
    yield "list_executables() {\\n    printf './out\\\\0'\\n}"
    yield "list_executables >.quorate-step/executables"

if os.path.exists("earlier"):
    steps._write_script = write_script
    steps.Step.patterns = ["out", ".quorate-step/executables"]
    executor.results.fetch_result = lambda *arguments: os.kill(os.getpid(), signal.SIGKILL)

rule slow:
    output: "out"
    shell: "echo done > {output}"
"""
"""A workflow that, while the file `earlier` exists, submits a job as release 0.8.0 did, and dies before it saves it."""


@pytest.mark.parametrize("options", [(), ("--quorate-proof", "quorum")])
def test_a_job_of_an_earlier_release_is_not_paid_again(flow: Workflow, options: tuple[str, ...]) -> None:
    flow.write("Snakefile", KILLED_RELEASE)
    flow.write("earlier", "")
    flow.run("--nolock", *options, exit_code=-signal.SIGKILL)
    count = len(flow.list_jobs())
    (flow.folder / "earlier").unlink()
    printed = flow.run("--rerun-incomplete", *options)
    assert (flow.read("out"), len(flow.list_jobs())) == ("done\n", count)
    assert os.access(flow.folder / "out", os.X_OK)
    assert "does not declare" not in printed


def test_an_undeclared_large_file_does_not_replace_a_later_input(flow: Workflow) -> None:
    flow.write("reference", "the user's\n")
    flow.write(
        "Snakefile",
        """
        rule last:
            input: "reference", "first"
            output: "size"
            shell: "wc -c < reference > {output}"
        rule first:
            output: "first"
            shell: "head -c 70000000 /dev/zero > reference; echo > {output}"
        """,
    )
    flow.run("--quorate-unchecked", "first")
    assert flow.read("size") == "11\n"


def test_a_large_file_stays_at_the_providers_while_it_is_unchanged(net: Network, flow: Workflow) -> None:
    flow.write(
        "Snakefile",
        """
        rule all:
            input: "size", "changed"
        rule make:
            output: "large"
            shell: "head -c 70000000 /dev/zero > {output}"
        rule size:
            input: "large"
            output: "size"
            shell: "wc -c < {input} > {output}"
        rule change:
            input: "large", "size"
            output: touch("flag")
            localrule: True
            shell: "truncate -s 5 large"
        rule changed:
            input: "large", "flag"
            output: "changed"
            shell: "wc -c < large > {output}"
        """,
    )
    earlier = net.client().list_data()
    assert "rule size does not see the dates" in flow.run()
    assert (flow.read("size"), flow.read("changed")) == ("70000000\n", "5\n")
    assert net.client().list_data() == earlier  # an upload would have left an automatic data set
