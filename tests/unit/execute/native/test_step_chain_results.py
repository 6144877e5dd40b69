"""No step of a chain can lose, replace or enlarge the results of another beyond the job's limits."""

import hashlib
import os

import pytest
from msgspec.structs import replace
from tests.support.programs.native_steps import SETTINGS, steps_task, with_record

from quorate.execute.native import step_chain
from quorate.execute.native.array_elements import PRINTED_FILE, SEED_VARIABLE, named_seed
from quorate.execute.native.edition_starter import settings_of
from quorate.execute.native.step_chain import StepChain, list_outputs, read_tree
from quorate.model.runs.run_settings import SEPARATE_STEPS_FILE
from quorate.model.runs.step_array import ARRAY_FILE
from quorate.model.runs.trap import RunStatus

FILES = {"a.py": "", "b.py": "", SEPARATE_STEPS_FILE: ""}
ARRAY = FILES | {ARRAY_FILE: '{"seeds": [1, 2]}'}
MEAN = with_record({"mean.txt": b"1"})


def run_chain(files, *ends, **task):
    chain = StepChain(replace(steps_task(["a.py", "b.py"], files), **task))
    for done in ends:
        chain.add_step(done, None)
    return chain


def test_an_element_has_its_own_seed_and_sees_nothing_of_the_others():
    second = run_chain(ARRAY, MEAN, args=("--seed={}",)).prepare_step()
    assert read_tree(second).files.keys() == FILES.keys()
    assert settings_of(second.workspace).seed == named_seed(2)
    assert second.args == ("--seed=2",)
    assert f"{SEED_VARIABLE}=2" in second.workspace.environment


def test_an_element_cannot_remove_an_input_of_the_later_steps():
    removal = with_record({}, [("gone", f"{SETTINGS['folder']}/b.py")])
    assert "b.py" in run_chain(ARRAY, removal).tree.files


@pytest.mark.parametrize(
    ("ends", "words"),
    [
        ([with_record({PRINTED_FILE: b"1"}, output=b"2")], b"an element wrote to"),
        ([MEAN, MEAN, with_record({"elements/1/mean.txt": b"2"})], b"a later step changed"),
        (
            [MEAN, MEAN, with_record({}, [("gone", f"{SETTINGS['folder']}/elements/1/mean.txt")])],
            b"a later step changed",
        ),
    ],
)
def test_the_result_of_an_element_is_never_replaced(ends, words):
    done = run_chain(ARRAY, *ends).finish()
    assert done.status is RunStatus.NONZERO_EXIT
    assert words in done.log


def test_a_chain_that_a_limit_has_stopped_returns_no_partial_result():
    done = run_chain(FILES, replace(MEAN, output=b"1"), with_record({}, status=RunStatus.MEMORY_LIMIT)).finish()
    assert done.files == ()
    assert done.output == b""


@pytest.mark.parametrize(
    ("limit", "done"),
    [
        ("FILES_MAX", with_record(dict.fromkeys("abcde", b""))),
        ("OUTPUT_BYTES_MAX", with_record({}, output=b"12345")),
        ("INLINE_TOTAL_BYTES_MAX", with_record({}, [("missing", "a")])),
    ],
)
def test_a_step_beyond_a_limit_of_results_ends_the_chain(limit, done, monkeypatch):
    monkeypatch.setattr(step_chain, limit, 4)
    assert run_chain(FILES, done).is_finished


def test_a_result_cannot_be_both_a_file_and_a_directory():
    assert run_chain(FILES, MEAN, with_record({"mean.txt/a": b""})).finish().status is RunStatus.OUTPUT_LIMIT


def test_results_that_are_too_large_together_go_to_the_disk_or_end_the_chain(tmp_path, monkeypatch):
    monkeypatch.setattr(step_chain, "INLINE_TOTAL_BYTES_MAX", 10_000)
    ends = [with_record({"scan.tif": letter * 20_000}) for letter in (b"a", b"b")]
    assert run_chain(FILES, ends[0]).is_finished
    chain = run_chain(FILES, *ends, result_folder=str(tmp_path))
    chain.remove_replaced_files()
    assert len(list(tmp_path.rglob("content"))) == 1
    listed = list_outputs(chain.finish())["scan.tif"]
    chain.remove_step_folders()
    assert os.listdir(tmp_path) == ["scan.tif"]
    assert listed.sha256 == hashlib.sha256(b"b" * 20_000).digest()


def test_the_logs_of_all_steps_share_one_limit():
    size_bytes = steps_task(["a.py"], FILES).limits.log_bytes
    loud = with_record({}, log=bytes(size_bytes))
    assert len(run_chain(FILES, loud, loud).finish().log) == size_bytes
