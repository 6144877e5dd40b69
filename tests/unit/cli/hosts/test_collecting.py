"""The results of a host never replace the user's work, and a run that has not ended well gives none."""

import contextlib
import json
import os
from pathlib import Path

import pytest
from tests.support.programs.scripts import write
from tests.support.verification.bundle_specimens import FROZEN, files_of, forged, packed, signature_of

from quorate.bundle.verify import verify_bundle
from quorate.cli import host_driver
from quorate.cli.hosts import following, messages
from quorate.cli.hosts.messages import FileEntry, Listing
from quorate.cli.hosts.tickets import Ticket, find_ticket
from quorate.errors import InvalidField, JobFailed, PolicyRefused, WorldError
from quorate.publishing.project_record import ProjectRecord


@pytest.fixture
def ticket(project, hosted, connection, monkeypatch):
    write({"fit.py": "code", "mean.txt": "old"})
    places = {f"project/{name}": Path(name) for name in os.listdir()}
    sent = messages.describe_files(places, {})
    connection.send(Listing(sent), places)
    hosted.start(b"", "key")
    monkeypatch.setattr(following, "connect", lambda *_, **__: contextlib.nullcontext(connection))
    tops = {"project": str(project)}
    return Ticket(id="on-1", host="", directory=str(project), key="key", sent=sent, places=tops, is_collected=False)


def end_run(hosted, results, code=0):
    with contextlib.chdir(hosted.folder / "tree"):
        write(results)
    hosted.record_results([])
    (hosted.folder / "exit").write_text(str(code))


def save(ticket, out=None):
    return following.save_result(ticket, out, is_json=False)


def test_a_result_replaces_the_version_that_was_sent(ticket, hosted):
    end_run(hosted, {"project/mean.txt": "new", "project/plots/a.svg": ""}, code=3)
    assert save(ticket) == 3
    assert Path("mean.txt").read_text() == "new"
    assert os.stat("mean.txt").st_mode == os.stat("fit.py").st_mode  # a file of the user's keeps its mode
    assert os.stat("plots/a.svg").st_mode & 0o077 == 0
    assert os.stat("mean.txt").st_mtime_ns == hosted.results().files["project/mean.txt"].modified_ns
    assert find_ticket("on-1", None).is_collected


def test_a_result_beside_an_edited_file_takes_no_name_that_is_in_use(ticket, hosted):
    end_run(hosted, {"project/mean.txt": "new", "project/mean.3.txt": "another result"})
    write({"mean.txt": "edited", "mean.1.txt": "notes"})
    os.symlink("absent", "mean.2.txt")
    for _ in range(2):
        with pytest.raises(InvalidField, match=r"their results are mean\.4\.txt"):
            save(ticket)
    assert Path("mean.txt").read_text() == "edited"
    assert Path("mean.4.txt").read_text() == "new"


def test_a_second_collection_replaces_nothing(ticket, hosted):
    end_run(hosted, {"project/mean.txt": "new"})
    save(ticket)
    write({"mean.txt": "old"})
    following.show_status(ticket, watch=True, is_json=False)
    assert not os.path.exists("mean.1.txt")
    with pytest.raises(InvalidField, match=r"their results are mean\.1\.txt"):
        save(ticket)
    assert Path("mean.txt").read_text() == "old"


def test_modes_directories_links_and_deletions_come_back(ticket, hosted):
    top = hosted.folder / "tree" / "project"
    write({top / "tool": "true"})
    (top / "tool").chmod(0o755)
    (top / "plots").mkdir()
    (top / "latest").symlink_to("tool")
    for name in ("mean.txt", "fit.py"):
        (top / name).unlink()
    tree = host_driver._describe_tree([top / name for name in ("tool", "plots", "latest", "mean.txt", "fit.py")], top)
    end_run(hosted, {messages.TREE: tree.encode_entry().decode()})
    write({"fit.py": "edited"})
    save(ticket)
    assert (os.access("tool", os.X_OK), os.listdir("plots"), os.readlink("latest")) == (True, [], "tool")
    assert (os.path.exists("mean.txt"), Path("fit.py").read_text()) == (False, "edited")


def test_the_output_directory_of_a_rerun_is_overwritten(ticket, hosted, project):
    ticket.places[messages.OUT] = str(project)
    end_run(hosted, {"out/mean.txt": "new"})
    save(ticket)
    assert Path("mean.txt").read_text() == "new"


def test_the_user_is_told_that_the_results_are_of_older_code(ticket, hosted, capfd):
    end_run(hosted, {})
    write({"fit.py": "edited"})
    save(ticket)
    assert "the run began before you changed fit.py" in capfd.readouterr().err


@pytest.mark.parametrize("path", ["project/../a", "made/../a", "given/a", "project", "project/sub/.GIT/config"])
def test_a_result_without_a_place_in_the_project_is_refused(ticket, hosted, path):
    end_run(hosted, {})
    hosted.results = lambda: Listing({path: FileEntry("", 0, 0, 0, False)})
    with pytest.raises(WorldError, match="has no place here"):
        save(ticket)


@pytest.mark.parametrize("folder", ["link", "notes.txt"])
def test_a_result_is_not_saved_below_a_link_or_a_file(ticket, hosted, folder, tmp_path):
    os.symlink(tmp_path, "link")
    write({"notes.txt": ""})
    end_run(hosted, {f"project/{folder}/a": ""})
    with pytest.raises(InvalidField, match=r"is a link (or a file|to)"):
        save(ticket)


def test_the_results_of_a_moved_project_need_another_directory(ticket, hosted):
    end_run(hosted, {"project/mean.txt": "new"})
    ticket.directory += "-gone"
    with pytest.raises(InvalidField, match="which is gone"):
        save(ticket)
    save(ticket, Path("elsewhere"))
    assert Path("elsewhere/mean.txt").read_text() == "new"


def test_the_project_learns_which_files_are_results(ticket, hosted):
    of_host = ProjectRecord()
    of_host.add_own_file("mean.txt", "fit.py", bytes(32))
    end_run(hosted, {messages.OWN_FILES: of_host.export_own_files()})
    save(ticket)
    assert "mean.txt" in ProjectRecord().state.files


def test_a_bundle_is_published_once(ticket, hosted):
    ticket.disclosed = ("visits.csv",)
    ticket.bundle = os.path.abspath("study.zip")
    end_run(hosted, {messages.BUNDLE: packed(forged(files_of("signed")))})
    save(ticket)
    assert os.path.exists("study.zip")
    assert not find_ticket("on-1", None).owes_bundle


def test_a_failed_run_publishes_nothing(ticket, hosted):
    ticket.bundle = os.path.abspath("study.zip")
    end_run(hosted, {messages.BUNDLE: packed(forged(files_of("signed")))}, code=1)
    save(ticket)
    assert not os.path.exists("study.zip")


def test_a_bundle_that_was_written_during_the_run_is_kept(ticket, hosted):
    ticket.bundle = os.path.abspath("study.zip")
    end_run(hosted, {})
    write({"study.zip": "newer"})
    with pytest.raises(PolicyRefused, match="written after this run began"):
        save(ticket)


@pytest.mark.parametrize("is_wanted", [False, True])
def test_a_rerun_is_signed_only_if_the_reader_has_asked_for_that(ticket, hosted, is_wanted, capfd):
    write({"study.zip": (FROZEN / "signed.zip").read_bytes()})
    before = verify_bundle(Path("study.zip"))
    ticket.bundle_id = before.bundle
    ticket.bundle = "study.zip" if is_wanted else ""
    end_run(hosted, {messages.SIGNATURE: signature_of(files_of("signed"), "reran")})
    save(ticket)
    assert len(verify_bundle(Path("study.zip")).signers) == len(before.signers) + is_wanted
    assert ("has your signature" in capfd.readouterr().err) == is_wanted


def test_a_missing_report_is_mentioned(ticket, hosted, capfd):
    ticket.report = "report.html"
    end_run(hosted, {})
    save(ticket)
    assert "--report has written nothing" in capfd.readouterr().err


def test_a_report_replaces_no_other_file(ticket, hosted):
    write({"paper.html": "the paper"})
    ticket.report = "paper.html"
    ticket.bundle_id = "0" * 64
    end_run(hosted, {messages.REPORT: "page"})
    with pytest.raises(InvalidField, match="save the results elsewhere"):
        save(ticket)


@pytest.mark.parametrize(
    ("files", "error", "words"),
    [
        ({}, JobFailed, "was killed"),
        ({"cancel": ""}, JobFailed, "was cancelled"),
        ({"key": ""}, JobFailed, "directory is gone"),
        ({"key": "another", "exit": "0"}, JobFailed, "a later command has replaced"),
        ({"alive": "another login node"}, InvalidField, "has not ended"),
    ],
)
@pytest.mark.timeout(60)
def test_a_run_without_its_own_end_has_no_results(ticket, hosted, files, error, words):
    with contextlib.chdir(hosted.folder):
        write(files)
    with pytest.raises(error, match=words):
        save(ticket)


def test_the_log_of_a_killed_run_can_be_read_but_not_followed(ticket, hosted, capfd):
    (hosted.folder / "stderr").write_text("last words\n")
    following.show_logs(ticket, follow=False, is_json=False)
    assert capfd.readouterr().out == "last words\n"
    with pytest.raises(JobFailed):
        following.show_logs(ticket, follow=True, is_json=False)


@pytest.mark.parametrize(("code", "state"), [(0, "completed"), (1, "failed")])
def test_the_status_tells_a_failure_from_a_success(ticket, hosted, code, state, capfd):
    end_run(hosted, {}, code)
    following.show_status(ticket, watch=False, is_json=True)
    assert json.loads(capfd.readouterr().out)["state"] == state


def test_a_cancelled_run_is_no_longer_pending(ticket, capfd):
    following.cancel(ticket, is_json=True)
    assert json.loads(capfd.readouterr().out)["state"] == "cancelled"
    assert find_ticket("on-1", None).is_collected


def test_the_output_of_a_script_is_not_taken_for_the_json_of_the_command(ticket, hosted, capfd):
    end_run(hosted, {"../stdout": '{"state": "completed"}'}, code=1)
    following.save_result(ticket, None, is_json=True)
    assert json.loads(capfd.readouterr().out)["state"] == "failed"


def test_a_report_goes_with_the_results_to_another_directory(ticket, hosted):
    ticket.report = "report.html"
    end_run(hosted, {messages.REPORT: "page"})
    save(ticket, Path("elsewhere"))
    assert Path("elsewhere/report.html").read_text() == "page"
