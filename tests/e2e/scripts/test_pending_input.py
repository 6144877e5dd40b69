"""A pipe that has had no data so far, as under ssh, never gives a program an empty input unnoticed."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from tests.support.programs.scripts import run_script, write

from quorate.cli.jobs.job_draft import request_of
from quorate.cli.options.job_options import JobOptions
from quorate.cli.terminal import standard_input
from quorate.client.records.draft_origin import Origin
from quorate.client.records.run_record_check import RunRecord
from quorate.errors import BadScript, InvalidField

pytestmark = pytest.mark.slow

READERS = [
    "sys.stdin.read()",
    "list(sys.stdin.buffer)",
    "list(fileinput.input())",
    "open(0).read()",
    "os.read(0, 9)",
    "sys.stdin.buffer.raw.read(9)",
]


def has_read(element):
    origin = Origin(folder=b"", sent=(), read_ns=0, allowed=(), is_input_pending=True)
    record = RunRecord(origin, [element])
    try:
        record.require_complete(None)
    except BadScript:
        record.accept([], skips_missing=True)
        record.require_complete(None)
        return True
    return False


@pytest.mark.parametrize("runtime", ["python-small", "native"])
@pytest.mark.parametrize("expression", [*READERS, "sys.stdin.isatty()", "open('empty').read()"])
def test_a_script_fails_only_if_it_reads(expression, runtime):
    write({"job.py": f"import fileinput, os, sys\nopen('empty', 'w')\nprint(bool({expression}))"})
    element, log = run_script("job.py", runtime)
    assert (element.written, log, has_read(element)) == (b"False\n", "", expression in READERS)


@pytest.mark.parametrize(("code", "reads"), [("wc -l", True), ("cat /dev/stdin", True), ("true | wc -l", False)])
def test_the_reads_of_other_programs_count_too(code, reads):
    write({"job.sh": code})
    element, log = run_script("job.sh", "native")
    assert (log, has_read(element)) == ("", reads)


def test_a_script_may_keep_the_method_with_which_it_reads():
    write(
        {"job.py": "import sys\nread = sys.stdin.buffer.raw.readinto\nwhile count := read(bytearray(2)): print(count)"}
    )
    assert run_script("job.py", inputs=[b"abc"])[0].written == b"2\n1\n"


def test_a_module_is_refused_because_nothing_shows_whether_it_reads(monkeypatch):
    monkeypatch.setattr(standard_input, "PATIENCE_S", 0.01)
    write({"job.sh": "", "job.wasm": ""})
    own, (reader, writer) = os.dup(0), os.pipe()
    os.dup2(reader, 0)
    try:
        assert request_of(JobOptions(), ["job.sh"]).is_input_pending
        assert not request_of(JobOptions(input=Path(os.devnull)), ["job.wasm"]).is_input_pending
        with pytest.raises(InvalidField, match=r"open pipe.*--input -"):
            request_of(JobOptions(), ["job.wasm"])
    finally:
        os.dup2(own, 0)
        for descriptor in (own, reader, writer):
            os.close(descriptor)
