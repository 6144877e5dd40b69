"""The choice of traced jobs, collectors that fail, and the edges of a histogram."""

from __future__ import annotations

import socket

import pytest

from quorate.errors import InvalidField
from quorate.node.telemetry.otlp import Collector
from quorate.node.telemetry.spans import ROOT, WAITING_MAX, Span, Telemetry

SPAN = Span(bytes(32), ROOT, b"", "job", 1, 2)


def traced(one_in: int) -> set[int]:
    telemetry = Telemetry({})
    telemetry.one_in = one_in
    return {number for number in range(1000) if telemetry.traces(number.to_bytes(32))}


def test_nodes_with_other_rates_agree_on_the_jobs_of_the_rarer_one() -> None:
    assert set() == traced(0) < traced(10) < traced(3) < traced(1) == set(range(1000))
    assert 70 < len(traced(10)) < 130


def test_spans_that_nobody_takes_are_bounded_and_counted() -> None:
    telemetry = Telemetry({})
    telemetry.add([SPAN] * (WAITING_MAX + 5))
    assert len(telemetry.spans) == WAITING_MAX
    assert "quorate_spans_lost_total 5\n" in telemetry.text({})


def test_a_collector_that_is_not_there_raises_nothing() -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        collector = Collector({"QUORATE_TRACES": f"http://127.0.0.1:{closed.getsockname()[1]}"})
        assert collector._post([SPAN], {}) == "ConnectionRefusedError"


@pytest.mark.parametrize(
    ("name", "text"), [("", "file:///etc"), ("", "http://ann:secret@host"), ("_ONE_IN", "0"), ("_ONE_IN", "0.1")]
)
def test_wrong_settings_are_refused_by_name(name: str, text: str) -> None:
    with pytest.raises(InvalidField) as refused:
        Collector({"QUORATE_TRACES": "http://host", f"QUORATE_TRACES{name}": text})
    assert refused.value.field == f"QUORATE_TRACES{name}"
    assert "secret" not in str(refused.value)


def test_a_bucket_includes_its_bound_and_all_below() -> None:
    telemetry = Telemetry({})
    for took_ms in (5, 6, 10**8):
        telemetry.observe("quorate_step_seconds", "match", took_ms)
    for line in ('"0.005"} 1', '"0.01"} 2', '"3600.0"} 2', '"+Inf"} 3', 'sum{step="match"} 100000.011'):
        assert f"{line}\n" in telemetry.text({})
