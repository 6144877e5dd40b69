"""--seeds and --each run the first step many times, and give one bundle."""

import json
import os
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.programs.projects import BUNDLE, open_author, read_bundle, read_field
from tests.support.programs.scripts import write

from quorate.bundle.reader import open_bundle
from quorate.execute.engine import ENDLESS_MS
from quorate.execute.native.engine import NativeScripts
from quorate.execute.native.step_chain import StepChain
from quorate.model.runs.run_settings import SEPARATE_STEPS_FILE
from quorate.model.units import HOUR_MS
from quorate.publishing.recipe_runs import RecipeRun
from quorate.publishing.reruns.rerunning import draw_sample, find_array

pytestmark = pytest.mark.slow

STUDY = {
    "sim.py": "import os, random\nassert not os.path.exists('elements')\nopen('r', 'w').write(str(random.random()))",
    "sum.py": "import glob\nprint(len({open(name).read() for name in glob.glob('elements/*/r')}))",
}


@pytest.fixture
def author(capfd, monkeypatch, tmp_path):
    with open_author(capfd, monkeypatch, tmp_path) as opened:
        yield opened


def test_an_element_keeps_its_names_and_leaves_whole_and_undo_restores_an_old_result(author):
    source = "import os, random\nos.mkdir('empty'), os.mkdir('tmp')\nopen('tmp/a', 'w').write(str(random.random()))"
    write({"a.csv": "", "b.csv": "", "tree.py": source})
    author.run("run --each '*.csv' tree.py")
    first = Path("elements/a/tmp/a").read_text()
    author.run("run --force --each '*.csv' tree.py")
    assert Path("elements/a/tmp/a").read_text() != first
    author.run("undo")
    assert Path("elements/a/tmp/a").read_text() == first
    author.run("run --each '*.csv' tree.py")
    Path("b.csv").unlink()
    author.run("run --each '*.csv' tree.py")
    assert os.listdir("elements") == ["a"]
    author.publish("--each '*.csv' --disclose a.csv tree.py")
    author.require_same_rerun()


def test_an_element_draws_the_numbers_of_its_seed_and_a_later_step_sees_only_this_array(author, monkeypatch):
    write({**STUDY, "elements/9/r": "of an earlier study"})
    assert author.publish("--seeds 1-2,7 sim.py --then sum.py").out == "3\n"
    assert "with all 3 elements" in author.require_same_rerun().out
    assert "has its own seed" in author.ask_reader("rerun", "--seed 1").err
    done = author.run("run --seeds 2-3 sim.py --then sum.py")
    assert (done.out, read_field(done, "skipped")) == ("2\n", "1 element of sim.py: unchanged")
    assert sorted(os.listdir("elements")) == ["2", "3", "9"]
    assert "not from this run: elements/9/r" in done.err
    author.run("undo")
    write({"alone.py": "import random; print(random.random(), end='')"})
    assert author.run("run --here --runtime native --seed 7 alone.py").out == Path("elements/7/r").read_text()
    monkeypatch.setattr(NativeScripts, "is_own", False)
    monkeypatch.setattr(StepChain, "prepare_together", lambda *_: pytest.fail("a provider runs the elements in turn"))
    author.require_same_rerun()


def test_a_sample_compares_its_elements_and_says_which(author):
    write({"a.sh": "cat data.txt; echo $1 $SLURM_ARRAY_TASK_ID $RANDOM", "b.sh": "ls elements", "data.txt": "a"})
    author.publish("--seeds 4-6 a.sh n{} --then b.sh")
    assert read_bundle("out/")["elements/5/printed-output.txt"].startswith(b"an5 5 ")
    assert "2 of 3 elements" in author.require_same_rerun("--sample 2").out
    write({"../other.txt": "b"})
    said = json.loads(author.ask_reader("rerun", "--sample 1 --json --file data.txt=../other.txt").out)
    assert [one["path"] for one in said["differences"]] == [f"{said['sample'][0]}/printed-output.txt"]
    assert "a signature speaks of all" in author.ask_reader("rerun", "--sample 1 --sign").err
    assert "1 to 3" in author.ask_reader("rerun", "--sample 0").err


def test_after_a_failure_only_that_input_runs_again_and_a_pattern_is_no_consent(author):
    write({"a.py": "import sys; print(1 / int(open(sys.argv[1]).read()))", "in/a.txt": "0", "in/b.txt": "2"})
    write({".gitignore": "b.txt"})
    author.refuse("--each 'in/*' a.py", "(a.py for elements/a) failed")
    write({"in/a.txt": "4"})
    done = author.refuse("--each 'in/*' a.py", "in/b.txt (git ignores it)")
    assert read_field(done, "running") == "1 element of a.py"
    assert Path("elements/a/printed-output.txt").read_text() == "0.25\n"


def test_a_sample_can_have_any_element_and_a_list_that_is_not_run_counts_for_nothing(author):
    write(STUDY)
    author.publish("--seeds 1-3 sim.py")
    with open_bundle(Path(BUNDLE)) as bundle:
        run = RecipeRun(bundle.recipe, bundle.read_inputs(), b"")
    assert len({draw_sample(run, 1)[1] for _ in range(80)}) == 3
    del run.files[SEPARATE_STEPS_FILE]
    assert find_array(run) is None


def test_a_later_step_cannot_take_old_files_or_none_for_the_results(author):
    write(
        {
            "a.sh": "mkdir -p out; echo 5 > out/$1",
            "sum.py": "import glob; print([open(f).read() for f in glob.glob('out/*')])",
        }
    )
    author.refuse("--seeds 1-2 a.sh {} --then sum.py", "no later step has used the results")
    write({"out/1": "old"})
    author.refuse("--seeds 1-2 a.sh {} --then sum.py", "has read the old out/1")
    write({"sum.py": "import glob; print([open(f).read() for f in glob.glob('*/1')])"})
    author.refuse("--seeds 2-3 a.sh {} --then sum.py", "no later step has used the results")


def test_an_output_is_withheld_in_each_element(author):
    write(STUDY)
    author.publish("--seeds 1-2 sim.py --then sum.py --withhold r --allow known-seed")
    assert read_bundle("out/") == {}


def test_a_saved_pattern_needs_permission_for_what_it_matches(author):
    write({"../outside/n.txt": "private", "a.sh": "cat $1", "in/a": ""})
    write({"quorate.toml": 'program = "a.sh"\neach = "*/../../out*/*"'})
    assert "outside/n.txt" in author.attempt("run").err
    assert not Path("elements").exists()


def test_large_results_of_elements_are_kept_apart(author):
    source = "import random; open('big', 'wb').write(random.randbytes(1000) * 70_000)"
    write({"a.py": source, "b.sh": "cat elements/*/big | wc -c"})
    assert author.publish("--seeds 1-2 a.py --then b.sh").out == "140000000\n"
    assert Path("elements/1/big").read_bytes() != Path("elements/2/big").read_bytes()
    author.require_same_rerun("--sample 1")


def test_author_and_reader_are_told_if_the_seeds_have_no_effect(author):
    write({"a.py": "import random; random.seed(1); print(random.random())"})
    assert "all 2 elements have the same result" in author.publish("--seeds 1-2 a.py").err
    assert "all 2 elements have the same result" in author.ask_reader("verify").out


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ("--seeds 5-1", "not a usable range"),
        ("--seeds 1-99999999999", "1 to 1,000 seeds"),
        ("--seeds 1,1", "name each seed once"),
        ("--seeds 1 --seed 2", "cannot be used with --seed"),
        ("--each '*.csv'", "no file matches"),
        ("--seeds 1 --then tidy.sh", "a later step changed elements/"),
        ("--seeds 1 --input sum.py", "cannot share standard input"),
    ],
)
def test_what_cannot_be_an_array_is_refused(author, options, words):
    write({**STUDY, "tidy.sh": "rm elements/1/r"})
    author.refuse(f"{options} sim.py", words)


def test_a_script_still_gets_these_options_after_its_name(author):
    write({"a.sh": 'echo "$@"'})
    assert author.publish("a.sh --seeds 3 --on x --slurm --each y").out == "--seeds 3 --on x --slurm --each y\n"


def test_an_own_run_has_no_time_limit_and_one_of_days_can_be_published(author, monkeypatch):
    limits_ms = []
    run_step = NativeScripts._run_step

    async def take_two_days(engine, task):
        limits_ms.append(task.limits.run_ms)
        return replace(await run_step(engine, task), wall_ms=48 * HOUR_MS)

    monkeypatch.setattr(NativeScripts, "_run_step", take_two_days)
    write({"a.sh": "echo 1"})
    author.publish("a.sh")
    assert (limits_ms[0], limits_ms[1] > 48 * HOUR_MS) == (ENDLESS_MS, True)
    author.require_same_rerun()
    author.run("run --here a.sh --hours 30")
    assert limits_ms[-2:] == [limits_ms[1], 30 * HOUR_MS]
