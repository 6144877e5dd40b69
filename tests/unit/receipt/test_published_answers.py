"""The published receipts of services: our own verifier finds what the set says. The SDKs are held to the same set."""

from __future__ import annotations

import pytest
from tests.support.verification.answer_specimens import Signers
from tests.support.verification.published_answers import cases, found_anew, unpublished
from tests.support.verification.published_receipts import Case

from quorate.errors import OtherVersion
from quorate.receipt.service import check_service_receipt, encode_service_receipt

pytestmark = pytest.mark.slow


CASES = cases()


@pytest.mark.parametrize("case", CASES, ids=lambda case: case["name"])
def test_each_has_its_outcome_step_and_reason(case: Case) -> None:
    assert found_anew(case) == case


def test_every_specimen_is_published_and_every_step_fails_in_one() -> None:
    assert not unpublished(), "write them anew: python -m tests.support.verification.published_answers"
    assert {case["step"] for case in CASES} == set(range(-1, 6))


def test_another_version_is_not_judged() -> None:
    with pytest.raises(OtherVersion):
        check_service_receipt(encode_service_receipt(Signers(version=999).receipt()), None)
