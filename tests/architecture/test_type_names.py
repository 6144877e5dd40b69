"""Specifications and SDKs know values, views and errors by their bare names, so those must differ."""

from __future__ import annotations

import msgspec
import pytest

from quorate.api.error_codes import listing
from quorate.model.responses.views import JobView
from quorate.model.serialization.schema import Describer


def test_a_second_published_type_of_one_name_is_refused() -> None:
    describer = Describer()
    describer.form(JobView)
    with pytest.raises(TypeError, match="two values or views are named JobView"):
        describer.form(msgspec.defstruct("JobView", [("other", int)]))


def test_no_two_errors_have_one_name() -> None:
    names = [row.title for row in listing()]
    assert len(set(names)) == len(names) > 100
