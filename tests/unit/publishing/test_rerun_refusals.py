"""When a rerun runs nothing, and when it signs nothing. The run itself is replaced by its result."""

import asyncio
import os
from pathlib import Path

import pytest
from tests.support.programs.scripts import write
from tests.support.verification.bundle_specimens import cited, files_of, packed, with_signatures, with_wheel

from quorate import errors, rerun_bundle
from quorate.client.results.array_elements import Element
from quorate.execute import landlock
from quorate.execute.sandbox.backend import NAMESPACES, TRACER, VARIABLE
from quorate.publishing.reruns import rerunning
from quorate.publishing.reruns.rerun_inputs import ReaderInputs
from quorate.publishing.reruns.rerun_report import require_report_place
from quorate.publishing.reruns.rerunning import RerunChoices, RerunEnd
from quorate.publishing.ssh_signing import sign_with_ssh_key

SIGNED = files_of("signed")
PATH = Path("study.zip")
OUTPUTS = {name.removeprefix("out/"): content for name, content in SIGNED.items() if name.startswith("out/")}
SAME = RerunEnd(Element(0, "success", 0, SIGNED["stdout"], OUTPUTS), b"")
OTHER = RerunEnd(Element(0, "success", 0, b"other", OUTPUTS), b"")
SIGN = {"sign": True}
NETWORK = {"network": lambda run, outcome: SAME}


@pytest.fixture(autouse=True)
def ends(tmp_path, monkeypatch):
    """Return the list from which each run takes its end. While it is empty, any run fails the test."""
    ends = []
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "home"))
    monkeypatch.setenv(VARIABLE, NAMESPACES)
    monkeypatch.setattr(rerunning, "require_known_edition", lambda *_: None)  # no release has that of the specimens
    monkeypatch.setattr(rerunning, "_prepare", lambda *_: asyncio.sleep(0))
    monkeypatch.setattr(rerunning, "_run_here", lambda *_: ends.pop())
    write({PATH: packed(SIGNED), "notes.txt": "1"})
    return ends


def rerun(**given):
    inputs = {name: given.pop(name) for name in ReaderInputs._fields if name in given}
    return rerunning.rerun(PATH, RerunChoices(**given), ReaderInputs(**inputs), print)


@pytest.mark.parametrize("evidence", [SIGN, NETWORK], ids=["sign", "network"])
@pytest.mark.parametrize(
    "change", [{"seed": 0}, {"sample": 1}, {"checkout": Path()}, {"files": ("visits.csv=notes.txt",)}], ids=str
)
def test_another_run_cannot_confirm_the_bundle(evidence, change):
    with pytest.raises(errors.ContradictoryOptions):
        rerun(**evidence, **change)


@pytest.mark.parametrize(
    ("options", "words"),
    [
        (SIGN | NETWORK, "only the providers have computed"),
        ({"out": Path("notes.txt")}, "not a directory"),
        ({"packages": Path("absent")}, "not a directory"),
        ({"report": Path("notes.txt")}, "notes.txt"),
        ({"sample": 1}, "made without --seeds"),
    ],
)
def test_wrong_options_are_refused_before_the_run(options, words):
    with pytest.raises(errors.UserError, match=words):
        rerun(**options)


@pytest.mark.parametrize(
    ("build", "options", "words"),
    [
        (lambda: SIGNED | {"in/study.py": b"other"}, {}, "study.py"),
        (lambda: with_wheel(SIGNED, {"own.py": b""}), {}, "--allow carried-wheels"),
        (lambda: files_of("withheld"), NETWORK, "the providers would read them"),
        (lambda: {"paper/study.zip": packed(SIGNED), "README": b""}, SIGN, "--sign cannot add"),
        (lambda: {"paper/study.zip": packed(SIGNED), "README": b""}, NETWORK, "--network cannot add"),
        (lambda: with_signatures(SIGNED, 64), SIGN, "64"),
    ],
)
def test_an_unfit_bundle_is_refused_before_the_run(build, options, words):
    write({PATH: packed(build())})
    with pytest.raises(errors.QuorateError, match=words):
        rerun(**options)


def test_a_signature_that_could_not_be_added_costs_no_run(monkeypatch):
    write({"home/signing-key.pem": "damaged"})
    with pytest.raises(errors.QuorateError, match="signing-key"):
        rerun(sign=True)
    monkeypatch.setattr(os, "access", lambda *_: False)
    with pytest.raises(errors.InvalidField, match="not writable"):
        rerun(sign=True)


def test_a_weak_sandbox_needs_consent(ends, monkeypatch):
    monkeypatch.setenv(VARIABLE, TRACER)
    monkeypatch.setattr(landlock, "abi", lambda: 0)
    with pytest.raises(errors.PolicyRefused, match="without Landlock"):
        rerun()
    ends.append(SAME)
    assert rerun(allow=("weak-sandbox",))


def test_a_run_that_a_limit_has_stopped_is_not_a_different_result(ends):
    ends.append(RerunEnd(Element(0, "out_of_memory", 0, b"", {}), b""))
    with pytest.raises(errors.JobFailed, match="nothing was compared"):
        rerun(sign=True, report=Path("report.html"))
    assert "out of memory" in Path("report.html").read_text()


@pytest.mark.parametrize(
    ("sandbox", "doubt", "added"), [(NAMESPACES, "", "signature"), (TRACER, "", ""), (NAMESPACES, "another vendor", "")]
)
def test_a_difference_that_the_machine_may_have_caused_is_not_signed(ends, monkeypatch, sandbox, doubt, added):
    monkeypatch.setenv(VARIABLE, sandbox)
    monkeypatch.setattr(rerunning, "measure_instructions", lambda place: asyncio.sleep(0))
    monkeypatch.setattr(rerunning, "describe_doubt", lambda *_: doubt)
    ends.append(OTHER)
    result = rerun(sign=True, allow=("weak-sandbox",))
    assert not result
    assert result.added == added


def test_a_reader_signs_only_on_request_and_only_once(ends):
    ends += [SAME] * 3
    assert [rerun(sign=sign).added for sign in (False, True, True)] == ["", "signature", ""]


def test_a_receipt_for_another_result_is_not_added():
    assert rerun(network=lambda run, outcome: OTHER).added == ""


def test_a_damaged_receipt_is_not_added():
    with pytest.raises(errors.QuorateError, match="their receipt was not added"):
        rerun(network=lambda run, outcome: SAME._replace(receipt_file=b"{}"))
    assert PATH.read_bytes() == packed(SIGNED)


def test_a_seed_that_nothing_has_drawn_from_does_not_show_a_robust_result(ends):
    ends.append(SAME)
    assert "NO EFFECT" in rerun(seed=7).seed.caution


@pytest.mark.parametrize(
    ("files", "words"),
    [(SIGNED, "has format 1"), (cited(), "neither made nor rerun"), (cited() | {"stdout": b"other"}, "stdout")],
)
def test_an_ssh_key_signs_only_own_statements_in_an_intact_bundle(files, words):
    write({PATH: packed(files)})
    with pytest.raises(errors.QuorateError, match=words):
        sign_with_ssh_key(PATH, Path("absent"))


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("new.txt", "name of a web page"),
        ("absent/report.html", "writable directory"),
        ("unpacked/report.html", "inside the bundle"),
        ("link.html", "not a plain file"),
    ],
)
def test_a_report_is_not_written_where_it_would_do_harm(name, words):
    os.mkdir("unpacked")
    os.symlink("absent", "link.html")
    with pytest.raises(errors.InvalidField, match=words):
        require_report_place(Path(name), "0" * 64, Path("unpacked"))


def test_a_report_replaces_only_one_on_the_same_bundle(ends):
    ends.append(SAME)
    report = Path("report.html")
    require_report_place(report, rerun(report=report).bundle)
    with pytest.raises(errors.InvalidField, match="not a report on this bundle"):
        require_report_place(report, "0" * 64)


@pytest.mark.parametrize(
    "option", [{"sign": "no"}, {"seed": "7"}, {"allow": ["all"]}, {"files": "a"}, {"files": [7]}], ids=str
)
def test_an_option_from_python_is_not_guessed(option):
    with pytest.raises(errors.InvalidField) as refused:
        rerun_bundle(PATH, **option)
    assert refused.value.field in option
