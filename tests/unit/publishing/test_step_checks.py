"""A result that rests on stale or unsent files is refused, and each result is traced to the step that wrote it."""

import os

import pytest
from msgspec.structs import replace
from tests.support.programs.native_steps import SETTINGS, steps_task, with_record

from quorate.bundle.sources import trace_sources
from quorate.errors import BadScript, UnsentFiles
from quorate.execute.engine import Observation
from quorate.model.runs.large_files import LargeFile, LocalFile
from quorate.publishing.projects.array_checks import list_warnings, require_combined
from quorate.publishing.projects.bundle_contents import list_step_files
from quorate.publishing.projects.host_checks import require_none_sought
from quorate.publishing.projects.step_results import StepInputs, StepRun

FILES = {"fit.py": "code", "eggs.csv": "4", ".packages/own.py": "package"}


def make_step(read=(), wrote=(), recorded=(), folder="", **end):
    inputs = StepInputs(steps_task(["fit.py"], FILES | dict.fromkeys(read, "4")), {})
    done = with_record(dict.fromkeys(wrote, b"1"), recorded, observation=Observation(read, (), (), ()), **end)
    return StepRun("fit.py", inputs.task, inputs.tree, inputs.describe_result(done), frozenset(read), None, folder)


def make_element(number=1, **end):
    return make_step(wrote=["mean.txt"], folder=f"elements/{number}", **end)


@pytest.mark.parametrize(("read", "words"), [(["mean.txt"], "has read the old mean.txt"), ([], "no later step")])
def test_a_step_that_misses_the_results_of_the_elements_is_refused(read, words):
    with pytest.raises(BadScript, match=words):
        require_combined([make_element(), make_step(read)])


@pytest.mark.parametrize(
    "later", [{"read": ["elements/1/mean.txt"]}, {"recorded": [("globbed", "elements/*")]}, {"exit_code": 1}], ids=str
)
def test_a_step_may_read_the_results_list_them_or_fail_with_its_own_error(later):
    require_combined([make_element(), make_step(**later)])


def test_only_several_equal_elements_cause_a_warning():
    assert list_warnings([make_element(1), make_element(2)])
    assert not list_warnings([make_element(1), make_element(2, output=b"other")])
    assert not list_warnings([make_element(1)])


@pytest.mark.parametrize(
    ("recorded", "unsent", "fix"),
    [
        (("missing", ".env"), ".env", "--file .env"),
        (("folders", "raw/2020"), "raw/", "--dir raw"),
        (("listed", "raw/*"), "raw/a.csv", "--file raw/a.csv"),
        (("globbed", "../*.csv"), "../a.csv", "a directory above"),
    ],
)
def test_a_step_that_has_looked_for_an_unsent_file_is_refused(recorded, unsent, fix):
    with pytest.raises(UnsentFiles, match=fix):
        require_none_sought([make_step(), make_step(recorded=[recorded])], ["other/", unsent])


def test_a_listing_does_not_ask_for_keys_hidden_files_or_neighbours():
    require_none_sought([make_step(recorded=[("globbed", "**")])], ["id_rsa", ".notes", "../a.csv"])


def test_a_result_is_traced_to_its_last_writer_and_to_all_earlier_data():
    steps = [
        make_step(["fit.py", "eggs.csv"], ["clean.csv"]),
        make_step(["clean.csv"], ["clean.csv"]),
        make_step(["clean.csv"], ["plot.svg"]),
    ]
    files = list_step_files(steps, ["fit.py", "eggs.csv", "clean.csv"], ["clean.csv", "plot.svg"])
    sources = trace_sources(files, ["fit.py"])
    assert [one.outputs for one in sources] == [(), ("clean.csv",), ("plot.svg",)]
    assert [one.results for one in sources] == [(), (), ("clean.csv",)]
    assert sources[2].earlier_data == ("eggs.csv",)


def test_a_changed_task_is_neither_skipped_nor_counted_as_confirmed():
    step = make_step(["eggs.csv"])
    task = step.task
    key = StepInputs(task, {}).compute_confirmation_key(step.result)
    others = {
        "lock": replace(task, digest=bytes(32)),
        "edition": replace(task, entry="another"),
        "arguments": replace(task, args=("2",)),
        "standard input": replace(task, stdin=b"2"),
        "variables": replace(task, workspace=replace(task.workspace, environment=("N=2",))),
        "cores": replace(task, limits=replace(task.limits, cpu_cores=2)),
        "clock": steps_task(["fit.py"], FILES, clock_ms=1000),
        "data": steps_task(["fit.py"], FILES | {"eggs.csv": "5"}),
        "carried package": steps_task(["fit.py"], FILES | {".packages/own.py": "changed"}),
    }
    for name, other in others.items():
        assert not StepInputs(other, {}).is_unchanged(step.result), name
        assert StepInputs(other, {}).compute_confirmation_key(step.result) != key, name


@pytest.mark.parametrize("other", [{"output": b"other"}, {"wrote": ["more.txt"]}], ids=str)
def test_a_confirmation_counts_only_for_its_own_result(other):
    compute_key = StepInputs(make_step().task, {}).compute_confirmation_key
    assert compute_key(make_step().result) != compute_key(make_step(**other).result)


def test_a_file_that_a_step_appends_to_is_an_input():
    seen = Observation((), (), (f"{SETTINGS['folder']}/eggs.csv",), ())
    assert "eggs.csv" in StepInputs(make_step().task, {}).describe_result(with_record({}, observation=seen)).read


@pytest.mark.parametrize("is_result", [False, True])
def test_a_large_file_with_its_old_size_and_time_can_still_have_changed(tmp_path, is_result):
    source = tmp_path / "scan.tif"
    source.touch()
    task = replace(make_step().task, local_files=(LocalFile("scan.tif", str(source), 1, 1),))
    outputs = {"scan.tif": LargeFile("scan.tif", 1, bytes(32))} if is_result else {}
    earlier = StepInputs(task, outputs).describe_result(
        with_record({}, observation=Observation(["scan.tif"], (), (), ()))
    )
    assert StepInputs(task, outputs).is_unchanged(earlier)
    if is_result:
        outputs = {"scan.tif": LargeFile("scan.tif", 1, b"1" * 32)}
    else:
        changed_ns = source.stat().st_ctime_ns
        while source.stat().st_ctime_ns == changed_ns:  # the kernel's clock for files is coarse
            os.utime(source, ns=(1, 1))
    assert not StepInputs(task, outputs).is_unchanged(earlier)
