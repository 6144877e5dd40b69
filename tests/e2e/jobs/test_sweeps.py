"""`--seeds` and `--each-row` give each run what a plain loop would, and repeat no finished run."""

from __future__ import annotations

import csv
import json
import os
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.e2e.jobs.test_each import SHOW
from tests.support.networks.network import QUICK_REFUNDS, Network, running
from tests.support.programs.images import busybox_image, require_containers
from tests.support.programs.native import native_visible
from tests.support.programs.scripts import write
from tests.support.terminal import cli_for

from quorate import errors
from quorate.api.error_codes import exit_code
from quorate.client.batches.records import list_batches
from quorate.node.deployment.configs import Switches

pytestmark = pytest.mark.slow

DRAW = "import os, random, sys\nprint(random.random(), os.environ['SLURM_ARRAY_TASK_ID'], sys.argv[1:])\n"
ALIGN = """cat "$1" "$2" > both.txt; printf '%s' "$3" > label.txt; busybox ls in
[ "$3" != diverges ] || { echo "solver diverged" >&2; exit 3; }
"""
CONTAINER = "--proof trust --container tool.tar --"


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with (
        native_visible("python-small"),
        running(2, windows=QUICK_REFUNDS, switches=Switches(containers=True)) as started,
    ):
        yield started


@pytest.fixture
def typed(network, capfd, monkeypatch, tmp_path):
    """Return a function that runs a command, checks its exit code, and returns what it has printed."""
    monkeypatch.chdir(tmp_path)
    cli = cli_for(capfd, monkeypatch, network.home)

    def run(line: str, error: type[errors.QuorateError] | None = None):
        done = cli(*shlex.split(line))
        assert done.code == (exit_code(error("")) if error else 0), done
        return done

    yield run
    for batch in list_batches():
        cli("cancel", batch.id)


def finish(typed, line: str, error: type[errors.QuorateError] | None = None) -> str:
    batch = typed(f"submit {line}").out.strip()
    typed(f"status {batch} --watch", error)
    return batch


def read_index(path: str = "elements.csv") -> list[dict[str, str]]:
    with open(path, newline="") as file:
        return list(csv.DictReader(file))


def write_image() -> None:
    require_containers()
    Path("tool.tar").write_bytes(busybox_image())


def test_a_seed_of_a_batch_gives_what_it_gives_on_this_machine_and_more_seeds_repeat_none(typed):
    write({"draw.py": DRAW})
    assert json.loads(typed("quote --json --proof trust --seeds 0-1,7 draw.py n{}").out)["batch"]["runs"] == 3
    batch = finish(typed, "--proof trust --seeds 0-1 --out away draw.py n{}")
    first = {row["seed"]: row["job"] for row in read_index("away/elements.csv")}
    assert f"batch {batch}: 1 run of 3" in typed("submit --proof trust --seeds 7,0-1 --out away draw.py n{}").err
    typed(f"status {batch} --watch")
    done = typed(f"result {batch}")
    assert done.out == f"{os.path.abspath('away/elements')}\n"
    assert "3 of 3 runs in away/elements/; away/elements.csv lists them all" in " ".join(done.err.split())
    assert first.items() < {row["seed"]: row["job"] for row in read_index("away/elements.csv")}.items()
    typed("run --seeds 0-1,7 draw.py n{}")
    printed = [Path(f"away/elements/{seed}/printed-output.txt").read_text() for seed in (0, 1, 7)]
    assert printed == [Path(f"elements/{seed}/printed-output.txt").read_text() for seed in (0, 1, 7)]
    assert printed[2].endswith(" 7 ['n7']\n")
    assert len({line.split()[0] for line in printed}) == 3


def test_a_container_gets_its_seed_and_only_the_file_that_the_seed_names(typed):
    write_image()
    write({"in/1.txt": "one", "in/2.txt": "two"})
    finish(typed, f"--seeds 1-2 {CONTAINER} sh -c 'echo $SLURM_ARRAY_TASK_ID in/*; cat $1' sh in/{{}}.txt")
    assert Path("elements/2/printed-output.txt").read_text() == "2 in/2.txt\ntwo"
    line = f"--seeds 1 {CONTAINER} sh -c 'cat in/$SLURM_ARRAY_TASK_ID.txt; echo done'"
    batch = finish(typed, line, errors.UnsentFiles)
    assert "log says that it lacked in/1.txt" in " ".join(typed(f"result {batch}", errors.UnsentFiles).err.split())
    finish(typed, f"--skip-missing {line}")


def test_a_script_may_choose_its_file_by_its_variable_and_the_index_is_none_of_its_inputs(typed):
    source = "import glob, os\ntask = os.environ['SLURM_ARRAY_TASK_ID']\n"
    write({"pick.py": source + "print(open(f'{task}.in').read(), glob.glob('*.csv'))\n", "ref.csv": "r"})
    write({"1.in": "one", "2.in": "two"})
    line = "--send-needed --proof trust --seeds 1-2 pick.py"
    assert "such as {}.in" in " ".join(typed(f"submit {line}", errors.UnsentFiles).err.split())
    batch = finish(typed, f"{line} {{}}.in")
    assert Path("elements/2/printed-output.txt").read_text() == "two ['ref.csv']\n"
    assert f"batch {batch}: 0 runs of 2" in typed(f"submit {line} {{}}.in").err
    typed(f"status {batch} --watch")
    assert finish(typed, f"--force {line} {{}}.in") == batch


def test_a_withheld_table_goes_neither_to_providers_nor_into_a_bundle(typed):
    write({"t.csv": "name\nprivate\n", "echo.py": "import sys\nprint(sys.argv[1:])\n"})
    line = "--each-row t.csv echo.py {name} --encoding latin1"
    typed(f"run --bundle made.zip --withhold t.csv {line}", errors.PolicyRefused)
    write({"quorate.toml": 'withhold = ["t.csv"]\n'})
    for command in ("run --bundle made.zip", "run --away", "submit"):
        typed(f"{command} {line}", errors.PolicyRefused)
    typed(f"run {line}")
    assert Path("elements/private/printed-output.txt").read_text() == "['private', '--encoding', 'latin1']\n"


def test_each_row_gets_its_cells_and_files_and_a_changed_table_repeats_no_finished_run(typed):
    write_image()
    odd = 'it\'s "$(id)";\n{mates} =1'
    rows = ["in/a1,in/a2,007", f'in/b1,in/b2,"{odd.replace(chr(34), 2 * chr(34))}"', "in/a1,in/b2,diverges"]
    write({"align.sh": ALIGN, "samples.csv": "\n".join(["reads,mates,label", *rows])})
    write({f"in/{name}": name for name in ("a1", "a2", "b1", "b2")})
    line = f"--each-row samples.csv {CONTAINER} sh align.sh {{reads}} {{mates}} {{label}}"
    batch = finish(typed, line, errors.JobFailed)
    first, second, third = index = read_index()
    assert [row["state"] for row in index] == ["done", "done", "failed"]
    assert [Path(row["directory"], "label.txt").read_text() for row in (first, second)] == ["007", odd]
    assert Path(second["directory"], "both.txt").read_text() == "b1b2"
    assert Path(first["directory"], "printed-output.txt").read_text() == "a1\na2\n"
    paid_micro = json.loads(typed(f"status {batch} --json").out)["paid_micro"]
    assert sum(round(float(row["credits"]) * 10**6) for row in index) == paid_micro > 0
    for shown in (typed(f"status {batch}").out, typed(f"list {batch}").out, third["error"]):
        assert "solver diverged" in " ".join(shown.split())

    changed = [f"{row},a note" for row in ("in/b1,in/a2,new", rows[1], rows[0])]
    write({"samples.csv": "\n".join(["reads,mates,label,remark", *changed])})
    assert f"batch {batch}: 1 run of 3" in typed(f"submit {line}").err
    typed(f"status {batch} --watch")
    assert [(row["job"], row["directory"]) for row in read_index()[1:]] == [
        (row["job"], row["directory"]) for row in (second, first)
    ]


def test_the_files_of_a_script_and_those_that_no_argument_names_need_consent(typed):
    write_image()
    write({"read.py": "import sys\nprint(open(sys.argv[1]).read(), open(sys.argv[1] + '.idx').read())\n"})
    write({"t.csv": "data,index\na.dat,a.dat.idx\n", "a.dat": "A", "a.dat.idx": "I"})
    for program in ("--proof trust read.py", f"{CONTAINER} cat"):
        refusal = typed(f"submit --each-row t.csv {program} {{data}}", errors.UnsentFiles).err
        assert "a.dat.idx" in refusal
        assert "submit --send-needed --each-row" in " ".join(refusal.split())
    finish(typed, "--send-needed --each-row t.csv --proof trust read.py {data}")
    assert Path("elements/a.dat/printed-output.txt").read_text() == "A I\n"
    finish(typed, f"--send-needed --each-row t.csv {CONTAINER} cat {{data}} {{data}}.idx")
    assert Path("elements/a.dat/printed-output.txt").read_text() == "AI"
    write({"quorate.toml": 'withhold = ["a.dat.idx"]\n'})
    assert (
        "withholds a.dat.idx" in typed("submit --send-needed --each-row t.csv read.py {data}", errors.PolicyRefused).err
    )


@pytest.mark.parametrize("place", ["--proof trust", "--here"])
def test_a_command_that_waits_runs_a_module_for_each_row(typed, place):
    write(
        {
            "show.wat": SHOW,
            "t.txt": "".join(f"{name}.txt\n" for name in "abc"),
            **{f"{name}.txt": name for name in "abc"},
        }
    )
    line = f"run {place} --each-row t.txt --header-row 0 --skip-rows 2 show.wat {{1}}"
    assert "2 of 2 rows" in typed(line).err
    assert [Path(row["directory"], "printed-output.txt").read_bytes()[:-8] for row in read_index()] == [
        b"a.txt\0a",
        b"c.txt\0c",
    ]
    assert "2 unchanged" in typed(line).err


def test_a_script_runs_for_each_row_on_this_machine_and_its_bundle_reruns(typed):
    write({"scale.py": "import sys\nprint(int(open(sys.argv[1]).read()) * int(sys.argv[2]))\n", "x.txt": "7"})
    write({"sum.py": "import glob\nprint(sum(int(open(p).read()) for p in glob.glob('elements/*/*.txt')))\n"})
    write({"t.csv": "input;factor\nx.txt;2\nx.txt;04\n"})
    assert typed("run --save --each-row t.csv --then sum.py scale.py {input} {factor}").out == "42\n"
    assert Path("elements/x.txt_04/printed-output.txt").read_text() == "28\n"
    assert typed("run --disclose x.txt --bundle made.zip").out == "42\n"
    typed("rerun made.zip")
    typed("rerun made.zip --sample 1")


def test_a_table_in_another_encoding_gives_the_runs_of_its_text(typed):
    write({"echo.py": "import sys\nprint(ascii(sys.argv[1]))\n"})
    towns, line = "town,visits\nPlzeň,31\n", "--each-row t.csv echo.py {town}"
    Path("t.csv").write_text(towns, "cp1250")
    offered = typed(f"submit --proof trust {line}", errors.BadTable).err.rpartition("type: quorate submit ")[2]
    batch = finish(typed, offered.replace("cp1252", "cp1250"))
    assert [path.read_text() for path in Path("elements").glob("*/printed-output.txt")] == ["'Plze\\u0148'\n"]
    Path("t.csv").write_text(towns, "utf-8")
    assert f"batch {batch}: 0 runs of 1" in typed(f"submit --proof trust {line}").err


def test_a_saved_command_takes_the_encoding_of_its_table(typed):
    write({"echo.py": "import sys\nprint(ascii(sys.argv[1]))\n", "t.csv": "town,visits\nBonn,14\n"})
    typed("run --save --each-row t.csv echo.py {town}")
    Path("t.csv").write_text("town,visits\nKöln,31\n", "cp1252")
    typed(typed("run", errors.BadTable).err.rpartition("type: quorate ")[2])
    assert "'K\\xf6ln'\n" in [path.read_text() for path in Path("elements").glob("*/printed-output.txt")]


def test_each_seed_can_be_a_chain(typed):
    write_image()
    script = "echo $1 >> sum; [ $(busybox wc -l < sum) = 2 ] || exit 85; echo end of $SLURM_ARRAY_TASK_ID"
    batch = finish(typed, f"--seeds 3-4 --checkpoint-exit-code 85 {CONTAINER} sh -c '{script}' sh {{}}")
    assert Path("elements/4/sum").read_text() == "4\n4\n"
    assert "seed 3, segment 2:\nend of 3\n" in typed(f"logs {batch}").out
    paid_micro = json.loads(typed(f"result {batch} --json").out)["paid_micro"]
    assert sum(round(float(row["credits"]) * 10**6) for row in read_index()) == paid_micro


def test_the_index_is_no_input_of_the_same_command_and_replaces_no_file_of_the_user(typed):
    write({"show.wat": SHOW, "a.csv": "a"})
    batch = finish(typed, "--proof trust --each '*.csv' show.wat")
    assert [row["run"] for row in read_index()] == ["a.csv"]
    assert f"batch {batch}: 0 runs of 1," in typed("submit --proof trust --each '*.csv' show.wat").err
    typed(f"status {batch} --watch")
    Path("elements.csv").write_text("mine")
    assert "elements.1.csv lists them all" in " ".join(typed(f"result {batch}").err.split())
    assert (Path("elements.csv").read_text(), len(read_index("elements.1.csv"))) == ("mine", 1)
    assert f"quorate result {batch}" in " ".join(typed("result --out one").err.split())
