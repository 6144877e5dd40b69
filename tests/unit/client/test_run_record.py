"""A result is refused if its script has looked for a file that is on the user's machine and was not sent.
`tests/e2e/scripts/test_lookups.py` makes such records with real scripts."""

from __future__ import annotations

import errno
import os
import shutil
import time
from contextlib import nullcontext
from pathlib import Path

import msgspec
import pytest

from quorate.cli.jobs.result_output import Destination
from quorate.client.drafting.unsent_files import RunAgain, send_unsent
from quorate.client.records.draft_origin import Origin, Unsent
from quorate.client.records.run_record_check import RunRecord
from quorate.client.results import result_files
from quorate.client.results.array_elements import Element
from quorate.errors import BadScript, DiskFull, UnsentFiles
from quorate.execute.containers.layers import WORK
from quorate.model.runs.workspace import NO_WORKSPACE
from quorate.scripts.request import RunRequest

RATES = "data/rates.csv"


@pytest.fixture(autouse=True)
def working_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path(RATES).parent.mkdir()
    Path(RATES).write_text("1.5\n")


def record_of(kind: str, text: str, sent: tuple[str, ...] = ()) -> RunRecord:
    origin = Origin(folder=os.getcwdb(), sent=sent, read_ns=0, script="report.py")
    return RunRecord(origin, [Element(0, "success", 0, b"", record=f"{kind}\0{text}\0".encode())])


@pytest.mark.parametrize(("kind", "text"), [("missing", RATES), ("listed", "data/*"), ("globbed", "data/*.csv")])
def test_a_result_is_refused_if_the_script_looked_for_a_file_that_was_not_sent(kind: str, text: str) -> None:
    with pytest.raises(UnsentFiles, match=f"report.py looked for {RATES}.*--file {RATES}"):
        record_of(kind, text).require_complete(None)
    record_of(kind, text, sent=(RATES,)).require_complete(None)


@pytest.mark.parametrize("is_installed", [False, True])
@pytest.mark.parametrize("lack", [b"", b"r_packages\0dplyr\0", b"python_packages\0gull\0"])
def test_a_mere_test_for_a_program_is_not_why_a_run_fails_that_has_lacked_a_package(monkeypatch, lack, is_installed):
    monkeypatch.setattr(shutil, "which", lambda name: f"/opt/{name}" if is_installed else None)
    origin = Origin(folder=os.getcwdb(), sent=(), read_ns=0, script="report.sh", packages={})
    record = RunRecord(origin, [Element(0, "exit", 1, b"", record=b"program_probes\0pdflatex\0" + lack)])
    assert ("pdflatex" in [one.source for one in record.lacked_tools()]) == (is_installed or not lack)


LOSSES = {
    "skip-missing": f"missing\0{RATES}\0",
    "no-network": "hosts\0rates.invalid\0",
    "missing-packages": "python_packages\0gull\0",
}


def require_complete(record: str, **origin: object) -> None:
    origin = Origin(folder=os.getcwdb(), sent=("report.py",), read_ns=0, script="report.py", **origin)
    RunRecord(origin, [Element(0, "success", 0, b"", record=record.encode())]).require_complete(None)


@pytest.mark.parametrize("loss", LOSSES)
@pytest.mark.parametrize("accepted", LOSSES)
def test_each_loss_is_accepted_only_by_its_own_name(loss: str, accepted: str) -> None:
    with nullcontext() if loss == accepted else pytest.raises(UnsentFiles, match=loss):
        require_complete(LOSSES[loss], skips_missing=accepted == "skip-missing", allowed=(accepted,))


def test_a_job_of_an_earlier_release_keeps_all_that_it_has_accepted() -> None:
    require_complete("".join(LOSSES.values()), skips_missing=True)


@pytest.mark.parametrize(
    ("code", "program", "is_rejected"),
    [
        ("os.system('pandoc a.md')", "pandoc", True),
        ("# pandoc\nimport pypandoc", "pandoc", False),
        ("os.system('clear')", "clear", False),
        ("os.system('cls')", "cls", False),
    ],
)
def test_a_program_that_did_not_start_counts_if_the_user_has_it_and_names_it(monkeypatch, code, program, is_rejected):
    monkeypatch.setattr(shutil, "which", lambda name: None if name == "cls" else f"/opt/{name}")
    Path("report.py").write_text(code)
    with pytest.raises(UnsentFiles, match="needs pandoc") if is_rejected else nullcontext():
        require_complete(f"programs\0/usr/bin/{program}\0", allowed=())


def test_a_locale_that_the_script_names_rejects_the_result(monkeypatch) -> None:
    monkeypatch.setenv("LC_ALL", "sv_SE.UTF-8")
    with pytest.raises(BadScript, match=r"locale pt_BR.*--allow c-locale"):
        require_complete("locales\0pt_BR\0", allowed=())
    require_complete("locales\0pt_BR\0", allowed=("c-locale",))
    require_complete("locales\0\0locales\0C.UTF-8\0", allowed=())


@pytest.mark.parametrize(("job", "advice"), [("", "a new run with --out"), ("ab" * 32, "result abababababab --out")])
def test_a_full_disk_does_not_lead_to_the_result_of_another_job(monkeypatch, job, advice):
    def fail(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(result_files, "_write", fail)
    parts = (Element(0, "success", 0, b"", {"sums.txt": b"1"}),)
    with pytest.raises(DiskFull, match=advice):
        Destination(is_local=not job).save_files(RunRecord(None, parts), parts, job)


def test_a_file_that_the_user_lacks_too_is_not_missed() -> None:
    record_of("missing", "data/other.csv").require_complete(None)


def test_a_file_is_not_sent_on_the_word_of_the_providers_alone() -> None:
    unsent = [Unsent(RATES, RATES)]
    with pytest.raises(UnsentFiles, match="named only by the providers"):
        send_unsent(RunRequest(program="report.py", needed="send"), NO_WORKSPACE, "report.py", unsent)
    naming_it = RunRequest(program="report.py", arguments=[RATES], needed="send")
    with pytest.raises(RunAgain) as again:
        send_unsent(naming_it, NO_WORKSPACE, "report.py", unsent)
    assert again.value.request.files == [RATES]


def test_a_folder_that_a_run_only_wrote_into_is_sent_empty() -> None:
    unsent = record_of("folders", "/data").unsent()
    request = RunRequest(program="report.R", arguments=["data"], needed="send")
    with pytest.raises(RunAgain) as again:
        send_unsent(request, NO_WORKSPACE, "report.R", unsent)
    assert (again.value.request.folders, again.value.request.empty_folders) == ([], ["data"])


def test_a_listing_by_make_needs_the_files_of_the_folder_but_not_its_folders() -> None:
    Path("raw.csv").touch()
    assert record_of("files", "/*").unsent() == [Unsent("raw.csv", "raw.csv")]


def test_readers_learn_that_a_listing_lacked_a_private_package_but_not_its_name() -> None:
    origin = Origin(folder=os.getcwdb(), sent=(), read_ns=0, packages={}, lookups={"gauge-tide": ("module tide",)})
    record = RunRecord(origin, [Element(0, "success", 0, b"", record=b"sought_packages\0listing\0")])
    assert b"lacked your gauge-tide" in msgspec.json.encode(record.notes())
    (note,) = record.list_reader_notes()
    assert note.public == (
        "the script searched all installed packages, and the job lacked 1 of the author's, "
        "so the result may differ from the author's own"
    )


@pytest.mark.parametrize(
    ("kind", "text"),
    [("crashes", "SIGSEGV"), ("locales", "de_DE"), ("entered", "lab-7"), ("cores", "999")],
)
def test_readers_are_told_of_a_difference_without_its_names(kind: str, text: str) -> None:
    record = record_of(kind, text)
    (note,) = record.list_reader_notes()
    assert record.notes() == [note]
    assert (text in note, text in note.public) == (True, False)


def test_readers_are_told_of_the_simulated_clock() -> None:
    (note,) = record_of("durations", "0").list_reader_notes()
    assert "measured a duration, on a simulated clock" in note.public


def test_a_variable_is_named_to_readers_unless_data_is_withheld(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STUDY_MODE", "1")
    (note,) = record_of("variables", "STUDY_MODE").list_reader_notes()
    assert note.public.startswith("the script looked for the variable STUDY_MODE, which")
    assert note.nameless.startswith("the script looked for 1 variable, which")


@pytest.mark.parametrize("out", [None, Path("new")])
def test_what_a_result_has_saved_is_no_unsent_input_of_its_job(out):
    origin = Origin(folder=os.getcwdb(), sent=(RATES,), read_ns=Path(RATES).stat().st_ctime_ns, script="sort.py")
    entries = b'tree\0{"folders":["empty"]}\0listed\0*\0missing\0sums.txt\0folders\0empty\0'
    parts = (Element(0, "success", 0, b"", {"sums.txt": b"3", "texts/a.txt": b"a"}, entries),)
    time.sleep(0.02)  # the resolution of file times
    Destination(folder=out).save_files(RunRecord(origin, parts), parts)
    assert RunRecord(origin, parts).unsent() == []
    Path("sums.txt").write_text("the user's own")
    assert [one.source for one in RunRecord(origin, parts).unsent()] == ["sums.txt"]
    later = msgspec.structs.replace(origin, read_ns=time.time_ns())  # for the next job, they are inputs
    assert len(RunRecord(later, parts).unsent()) > 1


@pytest.mark.parametrize(
    ("log", "is_lack"),
    [
        (f"cat: {RATES}: No such file or directory", True),
        (f"cat: can't open '/{WORK}/{RATES}': No such file or directory", True),
        ("wc: 'data/*.csv': No such file or directory", True),
        (f"[Errno 2] No such file or directory: '{RATES}'", True),
        (f"java.io.FileNotFoundException: {RATES} (No such file or directory)", True),
        (f"{RATES}: line 2: nowhere.txt: No such file or directory", False),
        (f"cat: /{RATES}: No such file or directory", False),
        (f'"plot.gp" line 3: warning: Cannot find or open file "{RATES}"', True),
        (f"[E::load] failed to open file {RATES}.", True),
        (f"Warning: `{RATES}' does not exist, skipped", True),
        (f"File not found: {RATES}", True),
        (f"{RATES}: cannot open display", False),
        (f"cannot read /{RATES}", False),
        ("could not load data, using defaults", False),
        (f"could not find a GPU, writing to {RATES} instead", False),
        (f"could not find font Arial; see {RATES}", False),
    ],
)
def test_a_container_that_went_on_without_a_file_that_is_here_fails(log, is_lack):
    origin = Origin(folder=os.getcwdb(), sent=(), read_ns=time.time_ns(), is_container=True, allowed=())
    record = RunRecord(origin, [Element(0, "success", 0, b"")])
    assert (f"--file {RATES}" in str(record.find_logged_lack(log.encode()))) == is_lack
    record.accept([], skips_missing=True)
    assert record.find_logged_lack(log.encode()) is None


def test_a_failed_container_names_all_files_that_its_next_run_needs():
    Path("plot.gp").touch()
    origin = Origin(folder=os.getcwdb(), sent=("plot.gp",), read_ns=time.time_ns(), is_container=True, allowed=())
    run = Element(0, "nonzero_exit", 1, b"")
    error = run.error
    RunRecord(origin, [run]).explain_by_logged_lack(error, f'Cannot find or open file "{RATES}"'.encode())
    assert error.fix == f"start it again with --file {RATES} --file plot.gp"
