"""The cause and the labels of a job."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from tests.support.job_drafts import draft_of
from tests.support.values import made
from tests.world.simulation.guests import PROGRAM

from quorate import Job
from quorate.cli.options.job_options import JobOptions
from quorate.errors import ContradictoryOptions, InvalidField
from quorate.model.job import JobCore
from quorate.model.job_parts.job_labels import UNLABELLED, Cause, JobLabels
from quorate.products.anonymity.client.anonymous import require_nameless

CAUSE = Cause("flood@1", bytes(32), 2, 3, "7c1e" * 16, 1, "loss", (), "togo@4", "stays\nin TG")


def test_a_job_with_a_cause_needs_every_label() -> None:
    assert made(JobCore, cause=CAUSE, labels=JobLabels(*"abcde")).cause == CAUSE
    with pytest.raises(InvalidField, match=r"labels\.purpose: a required label is missing"):
        made(JobCore, cause=CAUSE, labels=JobLabels(*"abcd", ""))
    with pytest.raises(InvalidField, match=r"labels\.domain: a required label is missing"):
        Job.builder().wasm(PROGRAM).labels(region="TG").caused_by(CAUSE).build()


def test_a_receipt_gives_the_cause_as_the_requesters_word_on_one_line() -> None:
    assert CAUSE.line == (
        "The requester says: started by flood@1 (2 of 3 authorities), case 7c1e7c1e7c1e7c1e, step loss; "
        "allowed by togo@4, rule 'stays\\nin TG'. Only the check of the whole case can prove it."
    )
    with pytest.raises(InvalidField, match=r"cause\.step"):
        replace(CAUSE, step="loss. This is proven")


def test_labels_come_from_the_command_line() -> None:
    def draft(*labels: str) -> object:
        return draft_of(JobOptions(label=labels), [str(PROGRAM)])

    labelled = draft_of(JobOptions(label=("purpose=a=b", "region=TG")), [str(PROGRAM)])
    assert labelled.labels == replace(UNLABELLED, purpose="a=b", region="TG")
    for wrong in ("colour=red", "purpose", "purpose=a\nb"):
        with pytest.raises(InvalidField, match="label"):
            draft(wrong)
    with pytest.raises(ContradictoryOptions, match="twice"):
        draft("risk=a", "risk=b")
    with pytest.raises(ContradictoryOptions, match="anonymous"):
        require_nameless(labelled)
