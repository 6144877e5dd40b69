"""Where two runs differ, and the likely cause."""

from __future__ import annotations

import pytest

from quorate.client.results.array_elements import Element, element_of
from quorate.client.results.result_diff import byte_differences, run_differences
from quorate.guest.calling import RETURNED
from quorate.guest.values import pack
from quorate.model.runs.workspace import RunFile


@pytest.mark.parametrize(
    ("one", "other", "cause", "words"),
    [
        (b"h\na\nb\n", b"h\nb\na\n", "order", "x has the same lines in another order"),
        (b"[1, 22]", b"[22, 1]", "order", "line 1 of x has the same items"),
        (b"h\n0.3\n", b"h\n0.30000000000000004\n", "digits", 'line 2 of x differs in the last digits: "0.3" and'),
        (b"12:30,1.9999999", b"12:30,2.0000001", "digits", "last digits"),
        (b"rest 1e-17", b"rest -2.2e-16", "digits", "last digits"),
        (b"sum 1234567890.123456", b"sum 1234567890.123457", "digits", "last digits"),
        (b"mean time 12.000000001", b"mean time 12.000000002", "digits", "last digits"),
        (b"done in 0.52 s", b"done in 0.61 s", "time", "a duration"),
        (b"elapsed: 0.52", b"elapsed: 1.1", "time", "a duration"),
        (b"2026-01-01 10:00:01.500001 a", b"2026-01-01 10:00:01.500002 a", "time", "a time"),
        (b"1790000000.25", b"1790000000.75", "time", "a time"),
        (b"5/5 [00:01, 81.2it/s]", b"5/5 [00:01, 9.7it/s]", "time", "a time"),
        (b"<A at 0x7f12aa00>", b"<A at 0x7f99bb00>", "address", "a memory address"),
        (b"PAR1\0a", b"PAR1\0b", "binary", "from byte 6 on"),
        (b"a 0.5", b"a 0.7", "unknown", 'differs: "a 0.5" and "a 0.7"'),
        (b"a\n", b"a\nb\n", "unknown", 'line 2 of x differs: "" and "b"'),
        (b"a", b"a\n", "unknown", "ends in another way"),
    ],
)
def test_the_cause_of_a_difference(one: bytes, other: bytes, cause: str, words: str) -> None:
    (found,) = byte_differences("x", one, other)
    assert found.cause == cause
    assert words in found.said
    assert not list(byte_differences("x", one, one))


def run(files: dict[str, bytes], status: str = "success", exit_code: int = 0) -> Element:
    return element_of(0, status, exit_code, b"", [RunFile(*file) for file in files.items()])


def test_the_end_of_a_run_comes_before_its_files() -> None:
    for other, said in (
        (run({}, "memory_limit"), "only some providers reached the memory limit"),
        (run({}, "nonzero_exit", 3), "the run ended with exit code 0 at one provider, and with exit code 3 at another"),
        (run({}), "only some providers wrote a"),
    ):
        assert next(run_differences(run({"a": b""}), other)).said == said


def test_the_values_of_a_function_are_compared_item_by_item() -> None:
    numpy = pytest.importorskip("numpy")
    for one, other, cause in (
        ([1, 2, 3], [3, 1, 2], "order"),
        ({"sum": 0.3}, {"sum": 0.1 + 0.2}, "digits"),
        (numpy.array([0.3]), numpy.array([0.1 + 0.2]), "binary"),
    ):
        found = next(run_differences(run({RETURNED: pack(one)}), run({RETURNED: pack(other)})))
        assert (found.cause, "the returned value" in found.said) == (cause, True)
    assert next(run_differences(run({RETURNED: b"\xff"}), run({RETURNED: b""}))).said.isprintable()


def test_what_providers_wrote_is_shown_short_and_printable() -> None:
    name, noise = "\u202e" + "n" * 200, b"\x1b[2J\xff\r" * 10**6
    said = next(run_differences(run({name: noise + b"a" + noise}), run({name: noise + b"b" + noise}))).said
    assert said.isprintable()
    assert len(said) < 250
