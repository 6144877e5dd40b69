"""A command attaches only to its own run, discards no unsaved results, and sends nothing from outside the project."""

import contextlib
from pathlib import Path

import msgspec
import pytest
from tests.support.programs.scripts import write
from tests.support.verification.bundle_specimens import FROZEN

from quorate.cli.hosts import following, starting
from quorate.cli.hosts.messages import Order
from quorate.cli.hosts.tickets import find_ticket
from quorate.cli.options.bundle_options import InputOptions, RerunOptions, RunResultOptions
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.options.job_options import JobOptions
from quorate.errors import ContradictoryOptions, InvalidField, PolicyRefused, UnsentFiles, UserError, WorldError
from quorate.scripts.request import RunRequest

PENDING = [("alive", "another login node"), ("exit", "0")]


@pytest.fixture(autouse=True)
def _detached(project, connection, monkeypatch):
    """Let each command end as if its terminal had been closed after the start."""
    write({"fit.py": "code"})
    monkeypatch.setattr(starting, "connect", lambda *_, **__: contextlib.nullcontext(connection))
    monkeypatch.setattr(following, "finish", lambda *_, **__: 0)


def start(*arguments, file=(), clock_ms=None, **wanted):
    request = RunRequest(program=Path("fit.py"), arguments=arguments)
    results = RunResultOptions(on="lab", **wanted)
    starting.start_run(request, JobOptions(file=file), results, OutputOptions(), clock_ms, lambda: None)


def start_rerun(**options):
    bundle = FROZEN / "signed.zip"
    starting.start_rerun(bundle, bundle, RerunOptions(on="lab", **options), InputOptions(), OutputOptions())


@pytest.mark.parametrize(("name", "text"), PENDING)
def test_only_the_same_command_on_the_same_files_attaches(hosted, drivers, name, text):
    start()
    (hosted.folder / name).write_text(text)
    start()
    with pytest.raises(PolicyRefused, match="another command"):
        start("--fast")
    write({"fit.py": "edited"})
    with pytest.raises(PolicyRefused, match=r"another version of fit\.py"):
        start()
    assert len(drivers) == 1


@pytest.mark.parametrize(("code", "is_collected"), [("1", False), ("0", True), ("", False)])
def test_a_failed_saved_or_lost_run_can_be_replaced(hosted, drivers, code, is_collected):
    start()
    (hosted.folder / "exit").write_text(code)
    msgspec.structs.replace(find_ticket(None, None), is_collected=is_collected).save()
    start("--fast")
    assert len(drivers) == 2


def test_only_another_command_cancels_the_slurm_jobs_of_a_lost_run(hosted):
    cancelled = []
    hosted.cancel = lambda has_slurm, clusters: cancelled.append(has_slurm)
    start(slurm="")
    start(slurm="")
    assert not cancelled
    start("--fast")
    assert cancelled == [True]


def test_jobs_are_cancelled_on_their_own_cluster_and_a_misspelt_one_blocks_nothing(hosted, drivers, capfd):
    def cancel(has_slurm, clusters):
        raise WorldError(f"there is no cluster {clusters}")

    hosted.cancel = cancel
    start(slurm="-M nroth")
    with pytest.raises(WorldError, match="no cluster nroth"):
        start("--fast", slurm="-M nroth")
    start(slurm="-M north")
    assert "no job was cancelled on nroth" in capfd.readouterr().err
    assert (len(drivers), find_ticket(None, None).clusters) == (2, "north")


def test_the_host_gets_the_clock_of_the_project_and_the_names_of_unsent_files(hosted, capfd):
    write({".env": "KEY=1"})
    start(clock_ms=5000)
    order = msgspec.msgpack.decode((hosted.folder / "order").read_bytes(), type=Order)
    assert order.clock_ms == 5000
    assert ".env" in order.options[1]["unsent"]
    assert "not sent: .env" in capfd.readouterr().err


def test_the_salts_of_a_bundle_are_sent_outside_the_project():
    write({"study.opening": "salts"})
    start(bundle=Path("study.zip"))
    assert set(find_ticket(None, None).sent) == {"project/fit.py", "made/bundle.opening"}


@pytest.mark.parametrize(
    ("options", "error", "words"),
    [
        ({"file": ("../diary.txt",)}, InvalidField, "outside the project"),
        ({"out": Path("../results")}, InvalidField, "where a host cannot save"),
        ({"each": "data/.e*"}, UnsentFiles, "for an element"),
        ({"bundle": Path("study.zip"), "withhold": ("data",)}, UnsentFiles, "for its rows"),
        ({"bundle": Path("other.zip")}, UserError, "other.zip"),
    ],
)
def test_a_run_that_could_not_end_well_sends_nothing(hosted, options, error, words):
    write({"../diary.txt": "", "data/.env": "", "other.zip": (FROZEN / "signed.zip").read_bytes()})
    with pytest.raises(error, match=words):
        start(**options)
    assert not hosted.folder.exists()


@pytest.mark.parametrize("option", ["network", "packages", "save_packages"])
def test_a_rerun_refuses_options_that_work_only_on_this_machine(option):
    with pytest.raises(ContradictoryOptions, match="cannot be used with --on"):
        start_rerun(**{option: True})


def test_a_rerun_does_not_start_if_its_report_would_replace_a_file():
    write({"paper.html": "the paper"})
    with pytest.raises(InvalidField, match="is not a report"):
        start_rerun(report=Path("paper.html"))


@pytest.mark.parametrize("sign", [False, True])
def test_a_rerun_may_change_the_bundle_only_to_sign_it(sign):
    start_rerun(sign=sign)
    assert bool(find_ticket(None, None).bundle) == sign


def test_the_host_of_a_rerun_can_write_only_to_its_output_directory(project):
    start_rerun(out=Path("results"))
    assert find_ticket(None, None).places == {"out": str(project / "results")}
