"""A step runs again without a file that it has read, and its end shows whether that file is data or an old result."""

import os
from types import SimpleNamespace

import pytest
from tests.support.programs.native_steps import SETTINGS, steps_task, with_record

from quorate.client.records.draft_origin import Origin
from quorate.errors import PolicyRefused
from quorate.execute.engine import Observation
from quorate.execute.native.step_chain import read_tree
from quorate.files.job_paths import job_folders
from quorate.model.runs.large_files import LocalFile
from quorate.model.runs.trap import RunStatus
from quorate.publishing.projects.probes import (
    FURTHER_PROBES_MAX,
    SINGLE_PROBES_MAX,
    judge_probe,
    list_further_probes,
    list_probes,
    require_reproduced,
)
from quorate.publishing.projects.step_results import StepInputs, StepRun

FILES = {"fit.py": "code", "fit.csv": "1", "raw.csv": "2"}
FAILED = {"status": RunStatus.NONZERO_EXIT, "exit_code": 1}


def make_probes(changes=(), read=("fit.csv",), named=(), wrote=(), recorded=(), folders=()):
    """Return a run of one step, which has entered `folders`, and its probes."""
    inputs = StepInputs(steps_task(["fit.py"], FILES | dict(changes), empty_folders=folders), {})
    seen = Observation(("fit.py", *read), tuple(f"{SETTINGS['folder']}/{one}" for one in folders), (), ())
    result = inputs.describe_result(with_record(dict(wrote), recorded, observation=seen))
    step = StepRun("fit.py", inputs.task, inputs.tree, result, frozenset(result.read), None)
    origin = Origin(folder=os.getcwdb(), sent=(), read_ns=0, job=job_folders(is_nameless=False))
    view = SimpleNamespace(tree=inputs.tree, sources={}, named={"fit.py", *named})
    run = SimpleNamespace(inputs=step.inputs, view=view, draft=SimpleNamespace(origin=origin))
    return run, list(list_probes(run, step, step.inputs))


def test_each_file_that_was_read_but_not_named_is_hidden_once():
    _, probes = make_probes({"model.py": "code"}, read=["fit.csv", "raw.csv", "model.py"], named=["raw.csv"])
    hidden = [probe.step.tree.files.keys() - read_tree(probe.task).files.keys() for probe in probes]
    assert hidden == [{"fit.csv"}, {"model.py"}]


@pytest.mark.parametrize("changed", ["fit.py", "fit.csv", "new.csv"])
def test_an_earlier_probe_does_not_count_after_a_change(changed):
    _, (before,) = make_probes()
    _, (after,) = make_probes({changed: "other"})
    assert before.key != after.key


@pytest.mark.parametrize(
    ("first", "written", "end", "finding"),
    [
        pytest.param({}, {}, FAILED, "data", id="fails without it"),
        pytest.param({}, {"fit.csv": b""}, FAILED, "data", id="leaves it empty"),
        pytest.param({}, {"fit.csv": b"2"}, FAILED, "earlier result", id="writes it and fails"),
        pytest.param({}, {}, {"status": RunStatus.MEMORY_LIMIT}, "unknown", id="hits a limit"),
        pytest.param(
            {}, {}, FAILED | {"observation": Observation(["raw.csv"], (), (), ())}, "unknown", id="turns to raw data"
        ),
        pytest.param({}, {}, {"output": b"other"}, "data", id="prints something else"),
        pytest.param({}, {"fit.csv": b"1"}, {}, ["fit.csv"], id="reproduces it"),
        pytest.param({}, {"fit-2.csv": b"1"}, {}, "earlier result", id="writes it under a new name"),
        pytest.param({"wrote": {"fit.csv": b"2"}}, {"fit.csv": b"2"}, {}, ["fit.csv"], id="replaces it"),
        pytest.param({"wrote": {"fit.csv": b"12"}}, {"fit.csv": b"2"}, {}, "earlier result", id="appends to it"),
        pytest.param({"recorded": [("removed", "fit.csv")]}, {}, {"output": b"2"}, "unknown", id="a checkpoint"),
        pytest.param({"recorded": [("removed", "fit.csv")]}, {}, {}, "data", id="a checkpoint without effect"),
    ],
)
def test_what_the_end_of_a_probe_shows(first, written, end, finding):
    run, (probe,) = make_probes(**first)
    assert judge_probe(run, probe, with_record(written, **end)) == finding


def test_a_stale_result_stops_the_bundle():
    run, (probe,) = make_probes()
    with pytest.raises(PolicyRefused, match="writes it with other bytes"):
        judge_probe(run, probe, with_record({"fit.csv": b"2"}))


def test_a_failure_without_several_files_clears_none_of_them():
    files = {f"{number}.csv": "1" for number in range(SINGLE_PROBES_MAX + 2)}
    run, probes = make_probes(files, read=files)
    findings = [judge_probe(run, probe, with_record({}, **FAILED)) for probe in probes]
    assert findings == ["data"] * SINGLE_PROBES_MAX + ["unknown"]


def test_a_directory_that_makes_a_step_skip_its_work_stops_the_bundle():
    run, (probe,) = make_probes(read=(), folders=("plots",))
    assert judge_probe(run, probe, with_record({})) == "data"
    with pytest.raises(PolicyRefused, match="only if the directory plots is missing"):
        judge_probe(run, probe, with_record({"plots/a.svg": b"1"}))


def test_a_large_result_is_compared_by_its_content(tmp_path):
    (tmp_path / "fit.csv").write_text("1")
    step = SimpleNamespace(
        name="fit.py", tree=SimpleNamespace(files={"fit.csv": LocalFile("fit.csv", tmp_path / "fit.csv", 1, 0)})
    )
    require_reproduced(step, ["fit.csv"], with_record({"fit.csv": b"1"}))
    with pytest.raises(PolicyRefused, match="other bytes"):
        require_reproduced(step, ["fit.csv"], with_record({"fit.csv": b"2"}))


def test_each_part_of_a_mixed_group_is_hidden_alone_and_the_rarest_type_comes_first():
    series = [f"raw/{number:02}.csv" for number in range(30)]
    files = dict.fromkeys([*series, "sum.pkl"], "1")
    run, probes = make_probes(files, read=files)
    (mixed,) = (probe for probe in probes if probe.choice.parts)
    hidden = [list(probe.choice.files) for probe in list_further_probes(run, mixed)]
    assert hidden == [["sum.pkl"], *([path] for path in series[SINGLE_PROBES_MAX:][: FURTHER_PROBES_MAX - 1])]
