"""`quorate compute` against a boxed network behind a real API: what each command prints, and how it refuses."""

from __future__ import annotations

import asyncio
import base64
import json
import os
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import msgspec
import pytest
from tests.support.fakes.handlers import ECHO, NOW, BoxedHandler, open_api
from tests.support.terminal import Done, beside, cli_for
from tests.support.transport.meshes import until

from quorate.cli.terminal import foreground
from quorate.client.client import Client
from quorate.client.formatting.run_endings import AT_THE_CAP, program_error
from quorate.client.submission.submitter import Submitter
from quorate.client.transport import api_client
from quorate.errors import NoNetwork
from quorate.model.units import JobId
from quorate.node.roles.requester.views import view_of

Asked = Callable[..., Awaitable[Done]]


@pytest.fixture
async def ask(
    capfd: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    desk: BoxedHandler,
    home: Path,
) -> AsyncIterator[Asked]:
    """Runs `quorate compute ARGUMENTS...` with the door of `desk` open."""
    run = cli_for(capfd, monkeypatch, home)
    async with open_api(desk, home):
        yield lambda *arguments: beside(run, "compute", *arguments)


@pytest.fixture
def module(tmp_path: Path) -> str:
    path = tmp_path / "my_program.wat"
    path.write_text(ECHO)
    return str(path)


@pytest.fixture
def data(tmp_path: Path) -> str:
    path = tmp_path / "input.json"
    path.write_bytes(b"private words")
    return str(path)


@pytest.fixture
def private(module: str, data: str) -> tuple[str, ...]:
    """A vote, because the fake node runs no check."""
    return ("--wasm", module, "--input", data, "--private", "--proof", "quorum", "--replication", "3")


def only_job(desk: BoxedHandler) -> str:
    (job,) = desk.jobs
    return job.hex()


@pytest.mark.slow
async def test_submit_prints_the_job_id_as_its_last_word(
    ask: Asked, desk: BoxedHandler, private: tuple[str, ...]
) -> None:
    done = await ask("submit", *private)
    assert (done.code, done.out.split()[-1]) == (0, only_job(desk))
    assert "the 3 providers that run it can read them" in done.err
    assert "private words" not in done.out + done.err


@pytest.mark.slow
async def test_submit_says_that_a_public_job_is_public(ask: Asked, module: str) -> None:
    done = await ask("submit", "--wasm", module, "--proof", "trust", "--public")
    assert done.code == 0
    assert done.err.startswith("public   input and result; everyone on the network may read them\n")


@pytest.mark.slow
async def test_submit_as_json(ask: Asked, desk: BoxedHandler, private: tuple[str, ...]) -> None:
    done = await ask("submit", *private, "--json")
    told = json.loads(done.out)
    assert (told["job"], told["private"], told["replicas"]) == (only_job(desk), True, 3)
    assert set(told) == {"job", "private", "proof", "replicas", "elements", "program"}
    assert done.err == ""


@pytest.mark.slow
async def test_the_same_key_is_the_same_job(ask: Asked, desk: BoxedHandler, private: tuple[str, ...]) -> None:
    first = await ask("submit", *private, "--key", "monday")
    again = await ask("submit", *private, "--key", "monday")
    assert first.out == again.out
    assert len(desk.jobs) == 1
    other = await ask("submit", *private[:-2], "--key", "monday")
    assert (other.code, len(desk.jobs)) == (34, 1)
    assert "quorate: error: --key: " in other.err


async def test_status_counts_the_replies_of_a_held_job(
    ask: Asked, desk: BoxedHandler, private: tuple[str, ...]
) -> None:
    desk.hold = True
    await ask("submit", *private)
    desk.commit(JobId(bytes.fromhex(only_job(desk))), 2)
    done = await ask("status", only_job(desk)[:8])
    assert done.code == 0
    assert "\nstate: executing (2/3 providers replied)\n" in done.out
    assert re.search(r"\nelapsed: \d+\.\ds\n", done.out)
    told = json.loads((await ask("status", only_job(desk), "--json")).out)
    assert (told["replied"], told["replicas"], told["doing"], told["state"]) == (2, 3, "executing", "running")


@pytest.mark.slow
async def test_watch_tells_each_change_until_the_end(ask: Asked, desk: BoxedHandler, private: tuple[str, ...]) -> None:
    desk.hold = True
    await ask("submit", *private)
    job = JobId(bytes.fromhex(only_job(desk)))
    watching = asyncio.create_task(ask("status", job.hex(), "--watch"))
    await until(lambda: desk.told == 1)
    desk.commit(job, 2)
    await until(lambda: desk.told == 2)
    desk.end(job, "timed_out", "RunTimeout", "no member finished in 30 s")
    done = await watching
    lines = [line.partition("  elapsed: ")[0] for line in done.out.splitlines()]
    assert lines == [
        "state: executing (0/3 providers replied)",
        "state: executing (2/3 providers replied)",
        "state: timed out",
    ]
    fix = "pass --run-seconds 300"
    assert (done.code, done.err) == (
        56,
        f"paid     0 credits\nquorate: error: no member finished in 30 s; fix: {fix}\n",
    )


@pytest.mark.slow
async def test_watch_as_json_is_one_document_a_line(ask: Asked, private: tuple[str, ...], desk: BoxedHandler) -> None:
    await ask("submit", *private)
    done = await ask("status", only_job(desk), "--watch", "--json")
    views = [json.loads(line) for line in done.out.splitlines()]
    assert views[-1]["state"] == "completed"
    assert (done.code, done.err) == (0, "")


@pytest.mark.slow
async def test_result_is_the_bytes_and_nothing_else(ask: Asked, desk: BoxedHandler, private: tuple[str, ...]) -> None:
    await ask("submit", *private)
    done = await ask("result", only_job(desk), "--decrypt")
    assert done == (0, "PRIVATE WORDS", "")


@pytest.mark.slow
async def test_out_is_a_directory_with_decrypt_too(
    ask: Asked, desk: BoxedHandler, private: tuple[str, ...], tmp_path: Path
) -> None:
    await ask("submit", *private)
    path = tmp_path / "results"
    done = await ask("result", only_job(desk), "--decrypt", "--out", str(path))
    assert (done.code, done.out.strip(), path.is_file()) == (0, "PRIVATE WORDS", False)


@pytest.mark.slow
async def test_result_as_json_holds_text_and_bytes(ask: Asked, desk: BoxedHandler, private: tuple[str, ...]) -> None:
    desk.run = lambda data: b"\xff\x00"
    await ask("submit", *private)
    told = json.loads((await ask("result", only_job(desk), "--decrypt", "--json")).out)
    assert told["output"] is None
    assert base64.b64decode(told["output_base64"]) == b"\xff\x00"
    assert (told["status"], told["exit_code"], told["state"]) == ("success", 0, "completed")


@pytest.mark.slow
async def test_out_is_a_directory_with_wasm_too(ask: Asked, private: tuple[str, ...], tmp_path: Path) -> None:
    path = tmp_path / "results"
    done = await ask("run", *private, "--out", str(path), "--json")
    assert (done.code, json.loads(done.out)["output"], path.is_file()) == (0, "PRIVATE WORDS", False)


@pytest.mark.slow
async def test_a_payment_that_is_not_settled_is_null(ask: Asked, desk: BoxedHandler, private: tuple[str, ...]) -> None:
    await ask("submit", *private)
    ((job, state),) = desk.jobs.items()
    assert json.loads((await ask("result", job.hex(), "--decrypt", "--json")).out)["paid_micro"] == 30
    desk.jobs[job] = msgspec.structs.replace(state, stage="delivering")
    assert json.loads((await ask("result", job.hex(), "--decrypt", "--json")).out)["paid_micro"] is None


@pytest.mark.slow
async def test_with_sealed_nothing_is_opened(
    ask: Asked, desk: BoxedHandler, private: tuple[str, ...], home: Path
) -> None:
    await ask("submit", *private)
    (home / "client" / "vault.key").unlink()
    done = await ask("result", only_job(desk), "--sealed")
    assert done.code == 0
    assert done.out.startswith("sealed result, 3 copies")
    assert "to decrypt it: quorate result" in done.err
    copies = json.loads((await ask("result", "--sealed", "--json")).out)["copies"]
    kept = {copy.result_digest.hex() for copy in next(iter(desk.results.values())).delivered}
    assert {copy["blob"] for copy in copies} == kept


async def test_without_the_key_the_error_is_clear(
    ask: Asked, desk: BoxedHandler, private: tuple[str, ...], home: Path
) -> None:
    await ask("submit", *private)
    (home / "client" / "vault.key").unlink()
    done = await ask("result", only_job(desk), "--decrypt")
    assert (done.code, done.out) == (32, "")
    assert done.err.startswith(f"quorate: error: key: there is no key for job {only_job(desk)[:16]}")
    assert done.err.count("\n") == 1


@pytest.mark.slow
async def test_a_wrong_key_opens_nothing(ask: Asked, desk: BoxedHandler, private: tuple[str, ...], home: Path) -> None:
    await ask("submit", *private)
    first = only_job(desk)
    (home / "client" / "vault.key").write_bytes(os.urandom(64))
    done = await ask("result", first, "--decrypt")
    assert (done.code, done.out) == (31, "")
    assert "vault.key is damaged" in done.err


@pytest.mark.slow
async def test_a_result_that_is_not_there_yet_is_refused(
    ask: Asked, desk: BoxedHandler, private: tuple[str, ...]
) -> None:
    desk.hold = True
    await ask("submit", *private)
    done = await ask("result", only_job(desk), "--decrypt")
    assert (done.code, done.out) == (33, "")


@pytest.mark.slow
async def test_a_file_that_cannot_be_written_is_named(
    ask: Asked, desk: BoxedHandler, private: tuple[str, ...], tmp_path: Path
) -> None:
    await ask("submit", *private)
    (tmp_path / "file").touch()
    done = await ask("result", only_job(desk), "--decrypt", "--out", str(tmp_path / "file"))
    assert (done.code, done.out) == (29, "")
    assert done.err.startswith("quorate: error: out: ")


@pytest.mark.slow
async def test_run_submits_watches_and_prints(ask: Asked, private: tuple[str, ...]) -> None:
    done = await ask("run", *private)
    assert (done.code, done.out) == (0, "PRIVATE WORDS")
    assert done.err.splitlines()[-1].startswith("done     in ")


@pytest.mark.slow
async def test_run_ends_with_the_error_of_its_job(ask: Asked, desk: BoxedHandler, private: tuple[str, ...]) -> None:
    desk.hold = True
    running = asyncio.create_task(ask("run", *private))
    while not any(state.rounds for state in desk.jobs.values()):
        await asyncio.sleep(0.02)
    desk.end(JobId(bytes.fromhex(only_job(desk))), "rejected", "JobRejected", "1 of 3 claims agree, 3 needed")
    done = await running
    assert (done.code, done.out) == (52, "")
    assert done.err.splitlines()[-1] == (
        "quorate: error: 1 of 3 claims agree, 3 needed; fix: run quorate explain to see how each provider responded"
    )


@pytest.mark.slow
async def test_logs_are_opened_with_the_same_key(ask: Asked, desk: BoxedHandler, private: tuple[str, ...]) -> None:
    await ask("submit", *private)
    assert await ask("logs", only_job(desk)) == (0, "log of private ", "")
    assert json.loads((await ask("logs", only_job(desk), "--json")).out)["log"] == "log of private "


@pytest.mark.slow
async def test_list_is_a_table_newest_first(
    ask: Asked, desk: BoxedHandler, private: tuple[str, ...], module: str
) -> None:
    empty = await ask("list")
    assert (empty.code, empty.out) == (0, "")
    await ask("submit", *private)
    await ask("submit", "--wasm", module, "--proof", "trust", "--public")
    done = await ask("list")
    titles, newest, oldest = done.out.splitlines()
    assert titles.split()[:4] == ["job", "name", "age", "state"]
    assert ("(public)" in oldest, "my_program.wat (public)" in newest) == (False, True)
    told = json.loads((await ask("list", "--limit", "1", "--json")).out)["jobs"]
    assert [view["job"][:12] for view in told] == [newest.split()[0]]
    assert (await ask("list", "--limit", "0")).code == 29


@pytest.mark.slow
async def test_cancel_answers_what_became_of_it(ask: Asked, desk: BoxedHandler, private: tuple[str, ...]) -> None:
    desk.hold = True
    await ask("submit", *private)
    done = await ask("cancel", only_job(desk)[:6])
    assert (done.code, done.out) == (0, f"cancelled {only_job(desk)[:12]}: none of its processes is running\n")
    assert [job.hex() for job in desk.cancelled] == [only_job(desk)]


@pytest.mark.slow
async def test_explain_names_clock_and_decisions(ask: Asked, desk: BoxedHandler, private: tuple[str, ...]) -> None:
    desk.hold = True
    await ask("submit", *private)
    done = await ask("explain", only_job(desk))
    assert done.code == 0
    assert " left in the run phase" in done.out
    assert "executing" in done.out
    assert json.loads((await ask("explain", only_job(desk), "--json")).out)["clock"] == "run"


@pytest.mark.slow
async def test_quote_sends_the_share_of_colluders(ask: Asked, private: tuple[str, ...], desk: BoxedHandler) -> None:
    done = await ask("quote", *private, "--colluders", "34%", "--json")
    assert json.loads(done.out)["risk"]["colluders_per_mille"] == 340
    assert desk.jobs == {}


@pytest.mark.slow
@pytest.mark.parametrize("verb", ["status", "result", "cancel", "logs", "explain", "receipt"])
async def test_an_unknown_job_is_refused_by_every_verb(ask: Asked, verb: str) -> None:
    unknown = await ask(verb, "ab" * 32)
    assert (unknown.code, unknown.out) == (30, "")
    assert unknown.err.startswith("quorate: error: job: no job")
    no_id = await ask(verb, "../blobs")
    assert (no_id.code, no_id.out) == (29, "")


@pytest.mark.slow
async def test_no_network_is_one_line_with_the_way_out(
    capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path, private: tuple[str, ...]
) -> None:
    run = cli_for(capfd, monkeypatch, tmp_path / "nowhere")
    for arguments in (("submit", *private), ("status", "abcd"), ("list",), ("quote", *private)):
        done = await beside(run, "compute", *arguments)
        assert (done.code, done.out) == (61, "")
        assert "fix: run quorate localnet up, or quorate node join INVITATION" in done.err
    assert not (tmp_path / "nowhere").exists()


@pytest.mark.slow
async def test_a_network_that_is_down_is_no_network(
    capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, home: Path, private: tuple[str, ...]
) -> None:
    done = await beside(cli_for(capfd, monkeypatch, home), "compute", "submit", *private)
    assert (done.code, done.out) == (61, "")
    assert not list((home / "client").glob("*/*"))


@pytest.mark.slow
async def test_a_node_that_stays_away_is_an_error_that_says_where_the_job_is(
    capfd: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    desk: BoxedHandler,
    home: Path,
    private: tuple[str, ...],
) -> None:
    monkeypatch.setattr(api_client, "RETURN_S", 0.3)
    run = cli_for(capfd, monkeypatch, home)
    desk.hold = True
    async with open_api(desk, home):
        running = asyncio.create_task(beside(run, "compute", "run", *private))
        while not any(state.rounds for state in desk.jobs.values()):
            await asyncio.sleep(0.02)
        await asyncio.sleep(0.3)
    done = await running
    assert (done.code, done.out) == (61, "")
    goes_on = f"the job is submitted already, so follow it: quorate status {only_job(desk)[:12]} --watch"
    assert done.err.splitlines()[-1].endswith(f"fix: quorate node start; {goes_on}")


@pytest.mark.slow
@pytest.mark.parametrize(("place", "step"), [(Submitter, "_wrap"), (Client, "logs")])
async def test_a_link_that_is_lost_after_the_submission_names_the_job(
    ask: Asked, desk: BoxedHandler, private: tuple[str, ...], monkeypatch: pytest.MonkeyPatch, place: type, step: str
) -> None:
    async def lose_link(*_: object) -> None:
        raise NoNetwork("no node responds", field="door")

    monkeypatch.setattr(place, step, lose_link)
    done = await ask("run", *private)
    assert done.code == 61
    assert done.err.splitlines()[-1].endswith(f"so follow it: quorate status {only_job(desk)[:12]} --watch")


@pytest.mark.slow
async def test_an_interruption_says_that_the_job_goes_on(
    ask: Asked, desk: BoxedHandler, private: tuple[str, ...]
) -> None:
    await ask("submit", *private)
    assert foreground.get_interruption_message() == (
        f"interrupted; the job keeps running: quorate status {only_job(desk)[:12]} "
        f"(or stop it: quorate cancel {only_job(desk)[:12]})"
    )


@pytest.mark.slow
async def test_a_result_of_another_kind_than_was_said_is_an_error_behind_its_bytes(
    ask: Asked, desk: BoxedHandler, private: tuple[str, ...]
) -> None:
    await ask("submit", *private, "--output-type", "text/plain")
    told = json.loads((await ask("result", only_job(desk), "--decrypt", "--json")).out)
    assert (told["media_type"], told["status"]) == ("text/plain", "success")
    done = await ask("run", *private, "--output-type", "application/json")
    assert (done.code, bool(done.out)) == (51, True)
    assert done.err.splitlines()[-1].startswith(
        "quorate: error: the result does not have the expected media type application/json; fix: "
    )


@pytest.mark.slow
async def test_a_program_that_needs_more_fuel_is_told_how_much_time_that_takes(
    ask: Asked, desk: BoxedHandler, private: tuple[str, ...]
) -> None:
    await ask("submit", *private)
    (state,) = desk.jobs.values()
    view = view_of(state, NOW)
    caps = msgspec.structs.replace(desk.genesis.caps.limits, fuel=10**15, run_ms=10**7)
    assert program_error(view, caps, "out_of_fuel").fix == "pass --fuel 1e11 --run-seconds 34"
    patient = msgspec.structs.replace(view, run_ms_max=600_000)
    assert program_error(patient, caps, "out_of_fuel").fix == "pass --fuel 1e11"
    for cap, fix in ((2 * 10**10, "pass --fuel 2e10, the maximum that this network allows"), (10**10, AT_THE_CAP)):
        assert program_error(view, msgspec.structs.replace(caps, fuel=cap), "out_of_fuel").fix == fix


async def test_sealed_copies_are_not_written_anywhere(ask: Asked, tmp_path: Path) -> None:
    done = await ask("result", "--sealed", "--out", str(tmp_path / "result"))
    assert done.err.startswith("quorate: error: sealed: --sealed cannot be used with --out")


@pytest.mark.slow
async def test_without_a_job_there_is_no_newest_one(ask: Asked, private: tuple[str, ...], desk: BoxedHandler) -> None:
    assert "you have no jobs yet" in (await ask("status")).err
    desk.hold = True
    await ask("submit", *private)
    assert (await ask("cancel", "")).code == 29, "an unset variable of the shell is not the newest job"
    assert not desk.cancelled


@pytest.mark.slow
async def test_a_short_quote_ends_each_sentence(ask: Asked, module: str) -> None:
    assert "may read it. Program" in " ".join((await ask("quote", "--wasm", module, "--public")).out.split())


@pytest.mark.slow
async def test_more_memory_than_is_offered_names_what_is_offered(ask: Asked, desk: BoxedHandler, module: str) -> None:
    desk.offers = [(party, msgspec.structs.replace(offer, memory_bytes_max=8 << 20)) for party, offer in desk.offers]
    done = await ask("quote", module, "--memory-mib", "16")
    assert done.err.startswith("quorate: error: --memory-mib: ")
    assert "; fix: pass --memory-mib 8, " in done.err


@pytest.mark.slow
async def test_data_in_place_of_the_program_is_told_what_can_run(ask: Asked, data: str) -> None:
    assert (
        "input.json is not a kind of program that Quorate can run; limit: .go, .ipynb, .onnx, .py, "
        in (await ask("run", data)).err
    )
