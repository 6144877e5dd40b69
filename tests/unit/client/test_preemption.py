"""The next leg of a stopped job has what the last one left, and its result includes the earlier ones."""

from __future__ import annotations

import pytest
from tests.support.programs.guests import REVERSE
from tests.support.values import made

from quorate import Job
from quorate.client.results.result import Result
from quorate.client.submission.preemption import resumed
from quorate.errors import InvalidField, MalformedBytes
from quorate.model.claim import Vote
from quorate.model.outcome import Outcome
from quorate.model.runs.output import ArrayOutcome, ElementOutcome, Output
from quorate.model.runs.workspace import RunFile, RunInput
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
