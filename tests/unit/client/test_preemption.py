"""The next leg of a stopped job has what the last one left, and its result includes the earlier ones."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from tests.support.programs.guests import REVERSE
from tests.support.values import made

from quorate import Job
from quorate.client.results.leg_trees import apply_leg
from quorate.client.results.result import Result
from quorate.client.results.run_entries import list_entries
from quorate.client.results.tree_entries import Deleted, Folder, Link
from quorate.client.submission.preemption import resumed
from quorate.errors import InvalidField, JobStopped, MalformedBytes
from quorate.execute.trees.result_trees import ResultTree
from quorate.guest.starter import RECORD
from quorate.model.claim import Vote
from quorate.model.outcome import Outcome
from quorate.model.runs.output import ArrayOutcome, ElementOutcome, Output
from quorate.model.runs.workspace import NO_WORKSPACE, InputTree, RunFile, RunInput, Symlink
from quorate.model.serialization.codec import decode


def leg(opened: Output | ArrayOutcome, status: str = "stopped") -> Result:
    return Result(made(Outcome, vote=made(Vote, status=status), paid_micro=5), opened)


def array(*outputs: bytes) -> ArrayOutcome:
    return ArrayOutcome(tuple(ElementOutcome("success" if each else "stopped", 0, each, ()) for each in outputs))


def test_an_array_goes_on_with_its_unfinished_elements() -> None:
    draft = Job.builder().wasm(REVERSE).array([b"a", b"b", b"c", b"d"]).buy("stoppable").build()
    first, second = leg(array(b"A", b"", b"", b"D")), leg(array(b"", b"C"))
    assert resumed(draft, first).elements == 2
    last = resumed(draft, second.after((first,)))
    assert (last.elements, last.input) == (1, b"b")
    whole = leg(Output("success", 0, b"B", ()), "success").after((first, second))
    assert ([part.output for part in whole.elements()], whole.paid_micro) == ([b"A", b"B", b"C", b"D"], 15)
    with pytest.raises(InvalidField, match="had 2 inputs, and this one has 4"):
        resumed(draft, second)
    with pytest.raises(MalformedBytes):
        leg(array(b"B", b"C", b"X"), "success").after((first,)).elements()


def test_a_run_goes_on_with_its_save_and_its_files() -> None:
    draft = Job.builder().wasm(REVERSE).public_input(b"in").buy("stoppable").build()
    files = (RunFile(".resume", b"7"), RunFile("a", b"old"), RunFile("b", b"old"))
    first = leg(Output("stopped", 0, b"one ", files))
    following = decode(resumed(draft, first).input, RunInput)
    assert (following.workspace.files, following.inputs) == (files, (b"in",))
    whole = leg(Output("success", 0, b"two", (RunFile("b", b"new"),)), "success").after((first,))
    assert (whole.decrypt(), whole.files()) == (b"one two", {"a": b"old", "b": b"new"})


def test_the_next_leg_gets_the_tree_that_the_last_one_left() -> None:
    files = (RunFile("gone", b""), RunFile("latest", b"old"), RunFile("v1", b"old"))
    given = replace(NO_WORKSPACE, files=files, tree=InputTree((), (), (Symlink("latest", "v1"),)))
    following = apply_leg(given, {"v1": b"new"}, ResultTree(folders=("none",), links={"best": "v1"}, deleted=("gone",)))
    assert following.files == tuple(RunFile(path, b"new") for path in ("best", "latest", "v1"))
    assert following.tree == InputTree((), ("none",), (Symlink("best", "v1"), Symlink("latest", "v1")))
    with pytest.raises(JobStopped, match="cannot resume with its link best"):
        apply_leg(given, {}, ResultTree(links={"best": "absent"}))


def test_the_result_has_the_trees_of_all_legs() -> None:
    def run(status: str, files: tuple[RunFile, ...], **tree: object) -> Result:
        return leg(Output(status, 0, b"", (RunFile(RECORD, ResultTree(**tree).encode_entry()), *files)), status)

    first = run("stopped", (RunFile("a", b""),), folders=("filled", "none"), links={"l": "a"}, deleted=("sent",))
    last = run("success", (RunFile("filled/b", b""),), deleted=("a",))
    entries = list_entries(last.after((first,)).elements()[0], with_deleted=True)
    assert entries == {"filled/b": b"", "none": Folder(), "l": Link("a"), "a": Deleted(), "sent": Deleted()}
    refilled = run("success", (RunFile("sent", b""),)).after((run("stopped", (), deleted=("sent",)),))
    assert list_entries(refilled.elements()[0], with_deleted=True) == {"sent": b""}
