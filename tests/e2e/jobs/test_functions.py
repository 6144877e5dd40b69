"""Python functions and the everyday examples, on a network of four providers."""

from __future__ import annotations

import json
import pickle
import runpy
import struct
import sys
import zlib
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.commands import quorate as command
from tests.support.long_mode import sample
from tests.support.networks.network import Network, running
from tests.support.programs.runtimes import needs_runtime, runtimes_visible
from tests.support.repository import ROOT

import quorate
from quorate.api.error_codes import INVALID
from quorate.client.functions import map_parts
from quorate.client.records.run_record_check import NOTES

pytestmark = pytest.mark.slow

EVERYDAY = ROOT / "examples" / "everyday"
POINTS = min(1000, sample(35, large=105))
WITHOUT_A_GUARD = """
import quorate, pytest
print("the module runs")

@quorate.job(files=["sales.csv"], runtime="python")
def top(region, n=3):
    import pandas as pd
    table = pd.read_csv("sales.csv")
    return table[table.region == region].nlargest(n, "amount")

one = top("north")
both = top.map(["north", "south"])
here = top.here("north")
"""


@pytest.fixture(scope="module")
def network() -> Iterator[Network]:
    with runtimes_visible("python-small"), running(4) as started:
        yield started


@pytest.fixture(autouse=True)
def _at_home(network, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(network.home))


def test_a_script_without_a_guard_gets_its_tables(capsys) -> None:
    needs_runtime("python")
    pd = pytest.importorskip("pandas", reason="pandas is not installed")
    Path("sales.csv").write_text("region,amount\n" + "".join(f"north,{n}.5\nsouth,{9 - n}\n" for n in range(9)))
    Path("mine.py").write_text(WITHOUT_A_GUARD)
    names = runpy.run_path("mine.py", run_name="__main__")
    north, south = map(names["top"].__wrapped__, ["north", "south"])
    for found, expected in zip([names["one"], names["here"], *names["both"]], [north] * 3 + [south], strict=True):
        pd.testing.assert_frame_equal(found, expected)
    printed, logged = capsys.readouterr()
    assert printed == "the module runs\n"
    assert set(logged.splitlines()) == {f"quorate: top: {NOTES['narrow']}"}


def test_a_map_gives_what_a_loop_gives_as_one_private_job(client, capsys) -> None:
    offset = 10

    @quorate.job(out="out", runtime="python-small")
    def power(base, exponent, *, unit):
        print("base", base)
        print("exponent", exponent, file=sys.stderr)
        quorate.progress(0.5)
        with open(f"{base}.txt", "w") as file:
            file.write(unit)
        return {unit: (base**exponent + offset, b"\xff")}

    calls = power.submit_map([2, 3], [70, 2], unit="m")
    found, printed = calls.results(), capsys.readouterr()
    assert found == [power.__wrapped__(2, 70, unit="m"), power.__wrapped__(3, 2, unit="m")]
    assert printed == capsys.readouterr()
    assert Path("out/3.txt").read_text() == "m"
    view = calls.status()
    assert (view.elements, view.private, view.agreed >= 3) == (2, True, True)
    assert isinstance(calls.receipt(), quorate.Receipt)


def test_only_the_calls_that_failed_run_again(client) -> None:
    @quorate.job(files=["a"], runtime="python-small")
    def content(name):
        with open(name) as file:
            return file.read()

    Path("a").write_text("first")
    with pytest.raises(FileNotFoundError, match=r"content, call 1: FileNotFoundError.*files=") as caught:
        content.map("ab")
    line = content.__wrapped__.__code__.co_firstlineno + 2
    assert f'"test_functions.py", line {line}, in content\n    with open(name)' in caught.value.trace
    calls = caught.value.calls
    assert (calls.succeeded(), list(calls.failed())) == ({0: "first"}, [1])
    Path("a").write_text("second")
    assert calls.retry(files=["a", "b=a"]).results() == ["first", "second"]
    assert [client.status(job).elements for job in calls.jobs] == [2, 1]


@pytest.mark.parametrize(("cores", "proof", "chunks"), [(4, "quorum", 1), (2, "trust", 2)])
def test_a_cohort_on_this_machine_runs_no_more_chunks_than_it_has_cores(
    client, monkeypatch, cores, proof, chunks
) -> None:
    @quorate.job(proof=proof, runtime="python-small", parts=1)
    def double(number):
        return 2 * number

    monkeypatch.setattr(map_parts.os, "cpu_count", lambda: cores)
    numbers = range(map_parts.FEW_CALLS + 1)
    calls = double.submit_map(numbers)
    assert calls.results() == list(map(double.__wrapped__, numbers))
    assert calls.status().elements == chunks


def test_a_result_that_is_no_value_does_nothing_here() -> None:
    attack = b"cos\nmkdir\n(Vran\ntR."

    @quorate.job(proof="trust", runtime="python-small")
    def sly(forges):
        if forges:
            sys.modules["quorate.calling"].pack = lambda *_: attack
        return {"model": [1, object()]}

    errors = sly.submit_map([False, True]).failed()
    assert "result['model'][1] has the type object" in str(errors[0])
    assert "the function's result cannot be decoded" in str(errors[1])
    assert list(Path().iterdir()) == []
    pickle.loads(attack)
    assert Path("ran").exists()


def test_a_cancelled_call_raises() -> None:
    @quorate.job(proof="trust", runtime="python-small")
    def endless():
        while True:
            pass

    call = endless.submit()
    assert call.cancel().state == "cancelled"
    with pytest.raises(quorate.JobError):
        call.result()


def example(name: str) -> dict:
    names = {"__name__": name}
    exec(compile((EVERYDAY / name).read_text(), EVERYDAY / name, "exec", dont_inherit=True), names)
    return names


def test_a_sweep_goes_on_from_its_table_and_equals_the_serial_run(capsys) -> None:
    sweep = example("sweep.py")
    sweep["simulate"] = sweep["simulate"].options(runtime="python-small")  # this network has no other
    sweep["main"](5)
    sweep["main"](POINTS)
    assert capsys.readouterr().out.endswith(f"computed {POINTS - 5} points; sweep.csv has {POINTS}\n")
    assert Path("sweep.csv").read_text().split()[1:] == list(map(sweep["epidemic"], range(POINTS)))


def test_a_film_is_traced_again_where_the_fuel_ran_out(capsys) -> None:
    film = example("film.py")
    film["main"](2, 16, 10**6)
    assert capsys.readouterr().out.startswith("tracing 2 frames again\n")
    rest, frames = Path("film.png").read_bytes()[8:], []
    while rest:
        size, kind = struct.unpack_from(">I4s", rest)
        if kind in (b"IDAT", b"fdAT"):
            frames.append(zlib.decompress(rest[8 if kind == b"IDAT" else 12 : 8 + size]))
        rest = rest[12 + size :]
    assert frames == [zlib.decompress(film["frame"].__wrapped__(moment, 16)) for moment in (0, 0.5)]
    assert frames[0] != frames[1]


def test_with_few_credits_a_call_holds_less_and_says_so_if_that_ends_it(network, client) -> None:
    @quorate.job(runtime="python-small")
    def count(to):
        return sum(1 for _ in range(to))

    # The refund of an earlier job would buy the long count, which keeps four providers busy for many minutes.
    client.wait_all([view.job for view in client.list()])
    spare_micro = client.account().balance_micro - 60_000
    client.send(spare_micro, "node")
    try:
        assert count(3) == 3
        with pytest.raises(quorate.errors.JobFailed, match="lowered to fit your free credits; fix: set a budget="):
            count(10**8)
    finally:
        network.client("node").send(spare_micro, client.parties.requester.hex())


@quorate.job(proof="trust", runtime="python-small", files=["step"])
def shifted(number):
    with open("step") as file:
        return number + int(file.read())


def test_an_unfinished_map_goes_on_unless_its_files_have_changed() -> None:
    def unfinished() -> list[str]:
        calls = in_parts.submit_map(range(3))
        place, value = next(calls.as_completed())
        assert value == place + int(Path("step").read_text())
        return calls.jobs

    in_parts = shifted.options(parts=2)
    Path("step").write_text("1")
    outdated = unfinished()
    Path("step").write_text("7")
    paid = unfinished()
    assert not {*paid} & {*outdated}
    resumed = in_parts.submit_map(range(3))
    assert (resumed.results(), resumed.jobs) == ([7, 8, 9], paid)
    anew = in_parts.submit_map(range(3))
    anew.cancel()
    assert not {*paid} & {*anew.jobs}


def test_parts_share_a_budget_and_only_a_lost_one_runs_again(network, client, monkeypatch) -> None:
    def first_is_lost(self, job, *rest, **keywords):
        if job == calls.jobs[0]:
            raise quorate.errors.VerifyTimeout("too few have answered")
        return wait(self, job, *rest, **keywords)

    wait = type(client).wait
    monkeypatch.setattr(type(client), "wait", first_is_lost)
    Path("step").write_text("2")
    calls = shifted.options(parts=2, budget=3_000_000, receipts="receipts").submit_map(range(6))
    Path("step").write_text("a later part must not see this")
    assert sorted(calls.as_completed()) == [(place, place + 2) for place in range(6)]
    first, second, _ = client.wait_all(calls.jobs)
    assert first.price_max_micro + second.price_max_micro <= 3_000_000

    def outcomes() -> tuple[int, list[str]]:
        done = command(network.home, "verify", str(Path("receipts").absolute()), "--json")
        return done.returncode, [each["outcome"] for each in json.loads(done.stdout)["receipts"].values()]

    assert outcomes() == (0, ["valid", "valid"])
    max(Path("receipts").iterdir()).write_text("{}")
    assert outcomes() == (INVALID, ["valid", "invalid"])


@quorate.job(proof="trust", runtime="python-small")
def counted_up(to):
    with open("count.txt", "w") as file:
        file.write("done")
    return sum(1 for _ in range(to))


def test_a_map_is_paid_once_whatever_keeps_its_results_from_the_user(client, monkeypatch) -> None:
    def interrupted(self, *arguments):
        sent.append(submit(self, *arguments))
        assert len(sent) == 1
        raise KeyboardInterrupt

    def refused(*arguments):
        raise quorate.errors.TooFast("too many requests")

    submit, sent, saving = type(client).submit, [], counted_up.options(out="out")
    monkeypatch.setattr(type(client), "submit", interrupted)
    with pytest.raises(KeyboardInterrupt):
        saving.map([4, 5])
    assert next(saving.submit_map([4, 5]).as_completed()) == (0, 4)
    calls = saving.submit_map([4, 5])
    with monkeypatch.context() as patch:
        patch.setattr(type(client), "element_logs", refused)
        with pytest.raises(quorate.errors.TooFast):
            calls.results()
    Path("out").rename("earlier")
    Path("out").touch()
    with pytest.raises(quorate.errors.QuorateError, match="out"):
        calls.results()
    assert saving.submit_map([4, 5]).jobs == sent
    Path("out").unlink()
    assert (calls.results(), Path("out/count.txt").read_text()) == ([4, 5], "done")


def test_a_budget_for_one_call_is_enough_for_a_map_of_one(client) -> None:
    limited = counted_up.options(fuel=8 * 10**9, shared_interpreter=True)
    held = client.wait_settled(limited.submit(1).job).price_max_micro
    assert limited.options(budget=held * 5 // 4).map([6]) == [6]


def test_calls_that_lacked_credits_run_again_when_their_map_goes_on(network, client) -> None:
    client.wait_all([view.job for view in client.list()])
    in_parts, spare = counted_up.options(parts=2), client.account().balance_micro - 15_000
    client.send(spare, "node")
    try:
        (poor,) = client.wait_all(in_parts.submit_map([3_000_000, 1]).jobs)
    finally:
        network.client("node").send(spare, client.parties.requester.hex())
    calls = in_parts.submit_map([3_000_000, 1])
    assert (calls.results(), calls.jobs[0], len(calls.jobs)) == ([3_000_000, 1], poor.job, 3)
