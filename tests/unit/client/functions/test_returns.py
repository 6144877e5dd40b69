"""Whatever providers agree on, the caller gets a value or a FunctionFailed."""

from __future__ import annotations

import builtins

import pytest

from quorate.client.functions.return_values import FunctionFailed, end_of_call
from quorate.client.results.array_elements import Element
from quorate.guest.calling import RAISED, RETURNED
from quorate.guest.values import pack


def test_no_name_of_an_error_runs_code_or_ends_the_caller_in_silence() -> None:
    for name in dir(builtins):
        element = Element(0, "nonzero_exit", 1, b"\x1b[2J", {RAISED: pack(["said \x1b", "", name])})
        end = end_of_call("top", element, b"")
        assert isinstance(end.error, FunctionFailed)
        assert not isinstance(end.error, SystemExit | KeyboardInterrupt | StopIteration)
        assert (str(end.error)[:11], end.printed) == ("top: said \ufffd", "\ufffd[2J")


@pytest.mark.parametrize("files", [{}, {RETURNED: b"\x80\x04."}, {RAISED: pack(range(10**12))}, {RAISED: pack([])}])
def test_a_result_of_another_form_is_an_error(files) -> None:
    assert isinstance(end_of_call("top", Element(0, "success", 0, b"", files), b"").error, FunctionFailed)


def test_a_call_that_crashed_names_its_signal():
    end = end_of_call("fit", Element(0, "nonzero_exit", 139, b""), b"", is_native=True)
    assert end.error.message == "ended with exit code 139, which stands for the signal SIGSEGV"
