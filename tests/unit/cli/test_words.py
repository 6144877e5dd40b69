"""How numbers, explanations, quotes and this machine are put into words."""

from __future__ import annotations

import json
import signal
from pathlib import Path

import msgspec
import pytest
from tests.support.job_town import Town
from tests.support.terminal import Cli, cli_for
from tests.support.values import quorum

from quorate.cli.doctor import command as doctor
from quorate.cli.doctor.command import load_features
from quorate.cli.example_files import example
from quorate.cli.jobs import explain_output
from quorate.cli.machines.localnet import describe_exits
from quorate.cli.plaintext_search import executors, search, windows
from quorate.cli.terminal import render
from quorate.cli.terminal.output_files import write_whole
from quorate.errors import CohortTooLarge, InvalidField, UnaffordableJob, UnreadableFile
from quorate.home.processes import ProcessEnd
from quorate.jobs.explain import explain
from quorate.jobs.quote import build_quote
from quorate.market.matching import match
from quorate.model.units import MicroCredits, Millis
from quorate.node.deployment.control import ProcessStatus
from quorate.node.deployment.supervisor import how_ended
from quorate.node.roles.provider.selftest import Passed
from quorate.node.roles.requester.views import view_of


@pytest.fixture
def run(capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Cli:
    return cli_for(capfd, monkeypatch, tmp_path / "home")


@pytest.fixture(scope="module")
def town() -> Town:
    return Town(providers=4)


@pytest.mark.parametrize(
    ("milliseconds", "text"),
    [
        (0, "0 ms"),
        (999, "999 ms"),
        (1000, "1.0 s"),
        (1449, "1.4 s"),
        (125_000, "2 min 5 s"),
        (12_000_000, "3 h 20 min"),
    ],
)
def test_times_carry_their_unit(milliseconds: int, text: str) -> None:
    assert render.duration(milliseconds) == text


def test_the_elapsed_time_of_a_job_is_as_the_design_prints_it() -> None:
    assert render.elapsed(1449) == "1.4s"


@pytest.mark.parametrize(
    ("count", "text"),
    [
        (0, "0 bytes"),
        (1, "1 byte"),
        (1023, "1023 bytes"),
        (3891, "3.8 KiB"),
        (64 << 20, "64 MiB"),
        (5 << 40, "5120 GiB"),
    ],
)
def test_sizes_carry_their_unit(count: int, text: str) -> None:
    assert render.size(count) == text


@pytest.mark.parametrize(
    ("ppb", "text"),
    [(0, "never"), (1, "1 in 1,000,000,000"), (800_000, "1 in 1,250"), (750_000_000, "75 %"), (10**9, "always")],
)
def test_odds_are_said_as_people_say_them(ppb: int, text: str) -> None:
    assert explain_output.odds(ppb) == text


def test_how_a_process_ended_is_one_plain_sentence_and_its_log() -> None:
    how = how_ended(-signal.SIGKILL)
    ended = ProcessEnd(at_ms=0, after_s=850, how=how, last_line="")
    process = ProcessStatus("provider-1", "provider", 1, True, 1, 1, ends=1, last_end=ended)
    (line,) = describe_exits([process, process._replace(last_end=None)])
    assert line.endswith(
        ", after 14 min 10 s: it was killed by SIGKILL (by hand, or by the kernel for lack of memory). "
        "Its log is empty."
    )
    spoke = process._replace(last_end=msgspec.structs.replace(ended, last_line="no port"))
    assert describe_exits([spoke])[0].endswith(". Last line of its log: no port")


def test_plurals() -> None:
    said = [render.plural(*pair) for pair in ((1, "job"), (2, "job"), (6, "process"), (3, "copy"))]
    assert said == ["1 job", "2 jobs", "6 processes", "3 copies"]


def test_a_table_in_a_pipe_is_plain_aligned_text(capsys: pytest.CaptureFixture[str]) -> None:
    render.say_table(("name", "count"), [("a", 1), ("[bold]b[/bold] :smile:", 22)])
    assert (
        capsys.readouterr().out
        == "name                    count\na                           1\n[bold]b[/bold] :smile:     22\n"
    )


@pytest.mark.slow
def test_a_quote_says_price_eyes_and_odds(town: Town, capsys: pytest.CaptureFixture[str]) -> None:
    job = town.job(quorum(3), private=True).job
    offers = {listing.offer.provider: listing.offer for listing in town.listings()}
    found = build_quote(town.request(job), match(town.request(job), town.listings(), town.standing()), offers, 250)
    explain_output.print_short_quote(found)
    short = capsys.readouterr().out
    assert len(short.splitlines()) <= 10
    for words in (" credits", "see them in plaintext", "accepted: never; no result at all: 75 %"):
        assert words in " ".join(short.split())
    explain_output.print_quote(found)
    shown = " ".join(capsys.readouterr().out.split())
    assert explain_output.refusal(found) is None
    for words in (
        "executors you selected see them in plaintext",
        "If 1 of the 4 operators here work together against you",
        "a wrong result is accepted never",
        "no result at all 75 %",
        "no price for shares: a wasm program needs its input in plaintext",
        "sealed 0.00033 to 0.0006 (chosen)",
        "stark not for this job",
        "the eligible providers allow 1 round and 1 reserve",
        " credits held until the job is settled",
    ):
        assert words in shown


@pytest.mark.parametrize("private", [False, True])
def test_a_printed_quote_says_that_the_provider_of_a_public_job_sees_it(
    town: Town, capsys: pytest.CaptureFixture[str], private: bool
) -> None:
    """S-A43. The privacy dial names the words as a choice in either case; as what is so, they stand above it."""
    job = town.job(quorum(3), private=private).job
    offers = {listing.offer.provider: listing.offer for listing in town.listings()}
    explain_output.print_quote(
        build_quote(town.request(job), match(town.request(job), town.listings(), town.standing()), offers, 250)
    )
    shown = " ".join(capsys.readouterr().out.split())
    assert ("provider sees input and output: the job is public" in shown) is not private
    assert ("executors you selected see them in plaintext" in shown) is private


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "replicas", "kind"), [({}, 5, CohortTooLarge), ({"budget_micro": MicroCredits(1)}, 3, UnaffordableJob)]
)
def test_a_quote_for_what_cannot_be_had_is_a_refusal(
    town: Town, changes: dict[str, MicroCredits], replicas: int, kind: type[Exception]
) -> None:
    job = town.job(quorum(replicas), **changes).job
    offers = {listing.offer.provider: listing.offer for listing in town.listings()}
    found = build_quote(town.request(job), match(town.request(job), town.listings(), town.standing()), offers, 200)
    explain_output.print_quote(found)
    assert isinstance(explain_output.refusal(found), kind)


def test_an_explanation_says_who_was_asked_and_what_was_decided(town: Town, capsys: pytest.CaptureFixture[str]) -> None:
    state = town.run(town.job(quorum(3)), {1: "silent"})
    explain_output.print_explanation(explain(state, Millis(town.now)), view_of(state, Millis(town.now)))
    shown = capsys.readouterr().out
    assert "timeout: none is running" in shown
    assert "has revealed its result" in shown
    assert "lost its place: " in shown
    assert "What was decided, and when" in shown


def test_who_was_given_the_input_follows_from_the_receipt(town: Town) -> None:
    receipt = town.receipt(town.run(town.job(quorum(3), private=True)))
    drawn = executors(receipt)
    assert len(drawn) == 3
    assert drawn <= {listing.offer.provider for listing in town.listings()}


def test_the_search_finds_eight_bytes_of_a_secret_and_no_public_ones(tmp_path: Path) -> None:
    pieces = windows([b"secret words", b"short"], [b"a public word", b"t words"])
    assert b"secret w" in pieces
    assert windows([b"public word"], [b"a public word"]) == frozenset()
    (tmp_path / "clean").write_bytes(b"secret\0words" * 100)
    assert search(tmp_path, pieces) == (1, 0)
    (tmp_path / "deep").mkdir()
    (tmp_path / "deep" / "leak").write_bytes(b"....ecret wor....")
    assert search(tmp_path, pieces) == (2, 1)


@pytest.mark.slow
def test_doctor_names_every_layer_and_counts_every_feature(run: Cli) -> None:
    done = run("doctor")
    rows = load_features()
    assert done.code in (0, 68)
    for word in ("landlock", "seccomp", "rlimits", "wasmtime", "socket path", "sealed", "quorum"):
        assert word in done.out
    assert f"{len(rows)} features: " in done.out
    assert "too long" not in done.err
    told = json.loads(run("doctor", "--json").out.partition('{\n  "error"')[0])
    assert len(told["features"]) == len(rows)
    assert told["can_execute"] == (done.code == 0)
    assert {row["state"] for row in told["self_test"]} == {"real"}
    assert told["guest_memory_bytes"] > 0
    is_simulated = any(row["state"] == "simulated" for row in told["privacy"])
    assert told["simulated_parts"] == (["sim-enclave"] if is_simulated else []), "programs of release 0.1.0 read this"


@pytest.mark.slow
def test_doctor_refuses_a_machine_that_lacks_what_policy_demands(run: Cli, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorate.execute.worker_jail.layers", dict)
    done = run("doctor", "--all")
    assert done.code == 68
    assert done.err.startswith("quorate: error: doctor: this machine cannot run jobs, because it is missing ")
    assert "self-test" in done.out.lower()
    told = json.loads(run("doctor", "--json").out.partition('{\n  "error"')[0])
    assert all(row["id"] in done.out for row in told["features"][:3]), "--all lists the features"
    assert told["self_test_failed"]
    for row in (*told["self_test"], *told["privacy"], *told["proof"]):
        assert row["state"] == "absent", "nothing is said to work that was not seen to"


@pytest.mark.slow
def test_doctor_lists_the_layers_that_held_in_the_self_test(monkeypatch: pytest.MonkeyPatch) -> None:
    async def shown(home: Path) -> Passed:
        return Passed(("wasm:pure",), 1, "engine", ("rlimits", "seccomp"), 10**9)

    monkeypatch.setattr(doctor, "_test_provider", shown)
    layers = doctor.examine()["layers"]
    assert {name for name, layer in layers.items() if layer["state"] == "real"} == {"rlimits", "seccomp"}


def test_what_is_odd_about_a_platform_is_one_plain_line_each(monkeypatch: pytest.MonkeyPatch) -> None:
    assert doctor.platform_notes() == [] or doctor.sys.version_info[:2] not in doctor.TESTED_PYTHONS
    monkeypatch.setattr(doctor.platform, "system", lambda: "Darwin")
    monkeypatch.setattr(doctor.sys, "version_info", (3, 15, 0))
    untested, mac = doctor.platform_notes()
    assert "untested; tested are 3.13, 3.14" in untested
    assert "macOS has neither Landlock nor seccomp" in mac
    monkeypatch.setattr(doctor.platform, "system", lambda: "Linux")
    monkeypatch.setattr(doctor.platform, "libc_ver", lambda: ("", ""))
    assert "musl" in doctor.platform_notes()[-1]


def test_a_socket_path_that_does_not_fit_is_told(tmp_path: Path) -> None:
    assert doctor.socket_facts(Path("/tmp/q"))["fits"]
    assert not doctor.socket_facts(Path("/tmp") / ("q" * 100))["fits"]


@pytest.mark.slow
def test_doctor_says_what_to_do_about_a_home_that_is_too_deep(run: Cli) -> None:
    assert "too long for a socket; choose a shorter QUORATE_HOME" in run("doctor", "--home", "/tmp/" + "q" * 100).err


def test_the_shipped_examples_are_found() -> None:
    assert example("aggregation", "aggregation.wasm").read_bytes().startswith(b"\0asm")
    with pytest.raises(UnreadableFile, match="not installed"):
        example("aggregation", "none.wasm")


def test_a_file_is_written_whole_or_not_at_all(tmp_path: Path) -> None:
    path = tmp_path / "out"
    write_whole(path, b"first", secret=False)
    write_whole(path, b"second", secret=True)
    assert path.read_bytes() == b"second"
    assert path.stat().st_mode & 0o777 == 0o600
    (tmp_path / "folder").mkdir()
    with pytest.raises(InvalidField) as caught:
        write_whole(tmp_path / "folder", b"x", secret=True)
    assert caught.value.field == "out"
    assert sorted(item.name for item in tmp_path.iterdir()) == ["folder", "out"]


def test_a_link_like_dev_stdout_is_followed_and_not_replaced(tmp_path: Path) -> None:
    link, target = tmp_path / "stdout", tmp_path / "target"
    target.write_bytes(b"an older and longer result")
    with target.open("rb") as file:
        link.symlink_to(f"/proc/self/fd/{file.fileno()}")
        write_whole(link, b"result", secret=True)
        assert (link.is_symlink(), file.read()) == (True, b"result")
    assert target.stat().st_mode & 0o777 == 0o600


def test_a_y_stays_in_the_plural_after_a_vowel() -> None:
    assert [render.plural(2, word) for word in ("day", "copy")] == ["2 days", "2 copies"]
