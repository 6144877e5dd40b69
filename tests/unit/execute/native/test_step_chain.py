"""What a chain of sandboxes gives each step, and what it makes of their results. Nothing is run."""

from pathlib import Path

from msgspec.structs import replace
from tests.support.programs.native_steps import SETTINGS, files_of, steps_task, with_record

from quorate.execute.native.edition_starter import settings_of
from quorate.execute.native.editions import SECOND_EDITION
from quorate.execute.native.step_chain import STEP_INTERVAL_MS, StepChain, read_tree
from quorate.model.runs.run_settings import SEPARATE_STEPS_FILE, FileTime
from quorate.model.runs.trap import RunStatus

FOLDER = SETTINGS["folder"]
FILES = {"a.py": "", "b.py": "", "raw/eggs.txt": "4"}
SEPARATE = FILES | {SEPARATE_STEPS_FILE: ""}


def add(chain, done):
    chain.add_step(done, lambda file: Path(file.path))


def list_user_variables(commands, **settings):
    chain = StepChain(steps_task(commands, SEPARATE, **settings))
    found = []
    while not chain.is_finished:
        found.append(settings_of(chain.prepare_step().workspace))
        add(chain, with_record({}))
    return found


def test_steps_share_a_sandbox_unless_a_job_of_a_later_edition_asks_for_more():
    separate = steps_task(["a.py", "b.py"], SEPARATE)
    tasks = (separate, steps_task(["a.py", "b.py"], FILES), replace(separate, entry=SECOND_EDITION.entry()))
    assert [len(StepChain(task).groups) for task in tasks] == [2, 1, 1]


def test_each_step_has_its_own_seed_and_clock():
    found = list_user_variables(["a.py", "b.py", "b.py", "b.py 2"], clock_ms=5000)
    assert (found[0].seed, len({one.seed for one in found})) == (SETTINGS["seed"], 4)
    assert [one.clock_ms for one in found] == [5000 + number * STEP_INTERVAL_MS for number in range(4)]
    assert list_user_variables(["a.py 9", "b.py"])[1].seed == found[1].seed
    assert list_user_variables(["a.py", "b.py"], seed=bytes([1]) * 32)[1].seed != found[1].seed


def test_a_step_is_not_given_the_time_of_another_steps_script():
    times = tuple(FileTime(path, 7) for path in sorted(FILES))
    found = list_user_variables(["a.py", "b.py"], file_times=times)
    assert [[time.path for time in one.file_times] for one in found] == [
        ["a.py", "raw/eggs.txt"],
        ["b.py", "raw/eggs.txt"],
    ]


def test_a_step_finds_what_the_earlier_one_has_written_made_and_removed():
    chain = StepChain(steps_task(["a.py", "b.py"], SEPARATE))
    changes = [("gone", f"{FOLDER}/raw/eggs.txt"), ("new_folder", f"{FOLDER}/plots"), ("new_folder", "")]
    add(chain, with_record({"draft.txt": b"1", "kept.txt": b"2"}, changes, output=b"a\n"))
    tree = read_tree(chain.prepare_step())
    assert set(tree.files) == {SEPARATE_STEPS_FILE, "a.py", "b.py", "draft.txt", "kept.txt"}
    assert tree.folders == {"plots", "raw"}
    add(chain, with_record({"kept.txt": b"3"}, [("gone", f"{FOLDER}/draft.txt")], output=b"b\n"))
    done = chain.finish()
    assert (done.status, done.output, files_of(done)) == (RunStatus.SUCCESS, b"a\nb\n", {"kept.txt": b"3"})


def test_a_failed_step_ends_the_chain_and_is_named():
    chain = StepChain(steps_task(["a.py", "b.py"], SEPARATE))
    add(chain, with_record({}, status=RunStatus.NONZERO_EXIT, exit_code=3))
    done = chain.finish()
    assert (chain.is_finished, done.exit_code) == (True, 3)
    assert done.log == b"quorate: step 1 of 2 (a.py) failed with exit code 3\n"


def test_the_steps_share_the_limits_of_the_job():
    task = steps_task(["a.py", "b.py"], SEPARATE)
    chain = StepChain(replace(task, limits=replace(task.limits, output_bytes=150)))
    add(chain, with_record({"a.txt": bytes(90)}, wall_ms=400, cpu_ms=300))
    limits = chain.prepare_step().limits
    assert (limits.run_ms, limits.fuel < task.limits.fuel) == (task.limits.run_ms - 400, True)
    add(chain, with_record({"b.txt": bytes(90)}))
    done = chain.finish()
    assert (done.status, done.files) == (RunStatus.OUTPUT_LIMIT, ())
