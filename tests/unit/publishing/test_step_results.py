"""A stored result of a step counts only while nothing that the step could have noticed has changed."""

import pytest
from msgspec.structs import replace
from tests.support.programs.native_steps import SETTINGS, steps_task, with_record

from quorate.execute.engine import Observation
from quorate.model.runs.run_settings import FileTime
from quorate.publishing.projects.step_results import RECORDED_PATHS_MAX, StepInputs

FOLDER = SETTINGS["folder"]
FILES = {"fit.py": "code", "eggs.txt": "4", "sized.bin": "12", "diary.txt": "unread", "nests/a.csv": "1"}
SEEN = Observation(
    read=("fit.py", "eggs.txt"), touched=(f"{FOLDER}/sized.bin", f"{FOLDER}/plots"), updated=(), failed=()
)
RECORDED = [("globbed", "nests/*.csv"), ("missing", "factor[1].txt"), ("modules", "helper")]


def describe_inputs(changes=None, command="fit.py", **settings):
    files = {path: content for path, content in (FILES | (changes or {})).items() if content is not None}
    return StepInputs(steps_task([command], files, **{"empty_folders": ("plots",), **settings}), {})


def describe_earlier(recorded=RECORDED):
    return describe_inputs().describe_result(replace(with_record({"fit.txt": b"2"}, recorded), observation=SEEN))


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"diary.txt": "edited"},
        {"diary.txt": None},
        {"new.txt": ""},
        {"sized.bin": "34"},
        {"nests/a.csv": "only listed"},
        {"nests/b.txt": ""},
        {"nests/deep/b.csv": ""},
        {"factor1.txt": ""},
    ],
    ids=str,
)
def test_a_change_that_the_step_cannot_notice_keeps_its_result(changes):
    assert describe_inputs(changes).is_unchanged(describe_earlier())


@pytest.mark.parametrize(
    "changes",
    [
        {"fit.py": "edit"},
        {"eggs.txt": "5"},
        {"eggs.txt": None},
        {"eggs.txt": None, "eggs.txt/a": "4"},
        {"sized.bin": "123"},
        {"sized.bin": None},
        {"nests/b.csv": ""},
        {"nests/a.csv": None, "nests/a.txt": ""},
        {"factor[1].txt": ""},
        {"helper/data.txt": ""},
        {"json.py": ""},
        {"fit.txt": "an output that now exists beforehand"},
    ],
    ids=str,
)
def test_a_change_that_the_step_could_notice_discards_its_result(changes):
    assert not describe_inputs(changes).is_unchanged(describe_earlier())


@pytest.mark.parametrize(
    "settings",
    [
        {"seed": bytes([1]) * 32},
        {"clock_ms": 1000},
        {"command": "fit.py 2"},
        {"zone_name": "Asia/Tokyo"},
        {"empty_folders": ()},
        {"file_times": (FileTime("eggs.txt", 5),)},
        {"file_times": (FileTime("sized.bin", 5),)},
    ],
    ids=["seed", "clock", "arguments", "zone", "entered folder", "time of a read file", "time of a tested file"],
)
def test_other_settings_discard_the_result(settings):
    assert not describe_inputs(**settings).is_unchanged(describe_earlier())


def test_after_a_record_that_was_cut_off_any_new_file_discards_the_result():
    earlier = describe_earlier([("missing", f"{number}.txt") for number in range(RECORDED_PATHS_MAX)])
    assert describe_inputs().is_unchanged(earlier)
    assert not describe_inputs({"nests/deep/new.txt": ""}).is_unchanged(earlier)
