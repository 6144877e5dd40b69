"""The receipt of a chain: genuine receipts in a wrong order, from another chain, or without a vote."""

from __future__ import annotations

import io
import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace
from tests.support.job_town import Play, Town
from tests.support.values import TRUST, quorum

from quorate.bundle import command as reader
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.proofs.verify import ProofDemands
from quorate.cli.verify.command import verify
from quorate.crypto.digests import digest
from quorate.errors import ContradictoryOptions, OtherVersion
from quorate.model.claim import ClaimBody, SegmentLink
from quorate.model.outcome import Receipt
from quorate.model.units import NodeId
from quorate.receipt import chain
from quorate.receipt.chain import ChainCheck, check_chain, encode_chain, verify_chain
from quorate.receipt.verify import check, to_json

pytestmark = pytest.mark.slow


def tag(number: int, name: bytes = b"ours") -> bytes:
    return digest("state", name, b"%d" % number)


def run_segment(town: Town, number: int, *, is_last: bool = False, name: bytes = b"ours", **changes: Any) -> Receipt:
    link = SegmentLink(tag(number, name), b"" if is_last else tag(number + 1, name))

    class Linked(Play):
        def _body(self, member: NodeId) -> ClaimBody:
            body = super()._body(member)
            return replace(body, vote=replace(body.vote, status="success" if is_last else "nonzero_exit", link=link))

    job = town.job(changes.pop("proof", quorum(3)), segment=number, **changes)
    return town.receipt(Linked(town, job, {}, "").to_the_end())


@pytest.fixture(scope="module")
def town() -> Town:
    return Town()


@pytest.fixture(scope="module")
def segments(town: Town) -> list[Receipt]:
    return [run_segment(town, number, is_last=number == 3) for number in (1, 2, 3)]


@pytest.fixture
def file(segments: list[Receipt], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "home"))
    path = tmp_path / "receipt.json"
    path.write_bytes(b"".join(encode_chain(segments)))
    return path


def judge(town: Town, receipts: Sequence[Receipt]) -> ChainCheck:
    return check_chain(io.BytesIO(b"".join(encode_chain(receipts))), town.network)


def test_a_whole_chain_is_valid_only_for_the_trusted_network(town: Town, file: Path) -> None:
    report = verify_chain(file, network_id=town.network.hex())
    assert report.line == "valid: 3 linked segments, of which the last ended with success; providers agreed on each"
    assert (bool(report), report.finished, report.unchecked_from, len(report.jobs)) == (True, True, 0, 3)
    assert verify_chain(file).outcome == "unauthenticated"
    assert verify_chain(file, network_id="00" * 32).line.startswith("INVALID: segment 1: step 1, network: ")


@pytest.mark.parametrize(
    ("order", "place"), [((), 1), ((2, 3), 1), ((1, 3), 2), ((1, 2, 2, 3), 3), ((1, 3, 2), 2), ((1, 2, 3, 3), 4)]
)
def test_a_removed_repeated_or_reordered_segment_is_named(
    town: Town, segments: list[Receipt], order: tuple[int, ...], place: int
) -> None:
    report = judge(town, [segments[number - 1] for number in order])
    assert (report.outcome, report.invalid_segment, report.finished) == ("invalid", place, False)
    assert report.line.startswith(f"INVALID: segment {place}: ")


def test_a_foreign_segment_is_named(town: Town, segments: list[Receipt]) -> None:
    program = replace(town.core(TRUST).program, digest=tag(0))
    for reason, foreign in {
        "did not begin with the files": run_segment(town, 2, name=b"theirs"),
        "another program": run_segment(town, 2, program=program),
        "another program than": run_segment(town, 2, arguments=("--cheat",)),
        "belongs to no chain": town.receipt(town.run(town.job(quorum(3)))),
        "have not voted on the files": town.receipt(town.run(town.job(quorum(3), segment=2))),
        "step 13, trust": replace(segments[1], trust=()),
    }.items():
        report = judge(town, [segments[0], foreign, segments[2]])
        assert (report.invalid_segment, reason in report.line) == (2, True), report.line
    assert "has not asked for another" in judge(town, [*segments, run_segment(town, 4)]).line
    mixed = b"".join(encode_chain([segments[0], run_segment(Town(providers=4), 2)]))
    assert check_chain(io.BytesIO(mixed), None).line == "INVALID: segment 2: it has another network than segment 1"


def test_a_chain_without_its_last_segment_is_not_finished(town: Town, segments: list[Receipt]) -> None:
    failed = town.receipt(town.run(town.job(quorum(3), segment=3), dict.fromkeys(range(3), "fail")))
    report = judge(town, [*segments[:2], failed])
    assert (report.outcome, report.finished, bool(report), len(report.jobs)) == ("unauthenticated", False, False, 2)
    assert report.line.startswith("consistent, UNFINISHED: ")


def test_everything_after_a_segment_without_a_vote_is_unchecked(town: Town, segments: list[Receipt]) -> None:
    report = judge(town, [segments[0], run_segment(town, 2, proof=TRUST), segments[2]])
    assert (report.outcome, report.unchecked_from, bool(report)) == ("valid", 2, False)
    assert "UNCHECKED from segment 2 on" in report.line
    assert "agreed on each" not in report.line


def test_a_simulated_part_of_one_segment_counts_for_all() -> None:
    town = Town(offer={"simulated": ("gpu",)})
    first = run_segment(town, 1, demands=replace(town.core(TRUST).demands, allow=("gpu",)))
    town.now += 1
    for provider in town.providers:
        town.stand(provider)
    last = run_segment(town, 2, is_last=True)
    report = judge(town, [first, last])
    assert (last.simulated, report.simulated, report.outcome) == ((), ("gpu",), "valid_simulated")
    assert report.line.startswith("SIMULATED PARTS: gpu. valid: ")


def test_damaged_and_newer_files(town: Town, file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    data = file.read_bytes()
    repeated_key = data.replace(b'"simulated":[]', b'"simulated":["x"],"simulated":[]', 1)
    for damaged, place in ((data[:-100], 3), (data + b"x\n", 4), (data + data, 4), (repeated_key, 1), (data[1:], 0)):
        report = check_chain(io.BytesIO(damaged), town.network)
        assert (report.outcome, report.invalid_segment) == ("invalid", place)
    assert check_chain(io.BytesIO(data.replace(b"\n", b"\r\n")), town.network)
    assert check_chain(io.BytesIO(data + b"\n"), town.network)
    assert "encoding" in check_chain(io.BytesIO(data.decode().encode("utf-8-sig")), town.network).line
    for name in (b"quorate chain receipt ", b"quorate receipt "):
        with pytest.raises(OtherVersion):
            check_chain(io.BytesIO(data.replace(name + b"1", name + b"2")), town.network)
    monkeypatch.setattr(chain, "JSON_BYTES_MAX", 1000)
    assert "too long" in check_chain(io.BytesIO(data), town.network).line


def test_the_command_prints_a_summary(town: Town, file: Path, capsys: pytest.CaptureFixture[str]) -> None:
    network_id = town.network.hex()
    assert verify(file, network_id=network_id) == 0
    lines = capsys.readouterr().out.splitlines()
    assert (len(lines), lines[0].startswith("valid: 3 linked")) == (5, True)
    file.write_bytes(b"".join(file.read_bytes().splitlines(keepends=True)[:-1]))
    assert verify(file, network_id=network_id, output=OutputOptions(json=True)) == 11
    assert json.loads(capsys.readouterr().out)["finished"] is False
    assert verify(file.parent, network_id=network_id) == 11
    assert "receipt.json  consistent, UNFINISHED" in capsys.readouterr().out


def test_options_for_other_files_are_refused(file: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(ContradictoryOptions, match="does not apply to the receipt of a chain") as refused:
        verify(file, demands=ProofDemands(expect="1"))
    assert refused.value.field == "expect"
    assert reader.main([str(file)]) == 49
    assert "cannot check the receipt of a chain" in capsys.readouterr().err


def test_the_receipt_of_one_segment_says_so(town: Town, segments: list[Receipt], tmp_path: Path) -> None:
    assert check(segments[2], network=town.network).line.endswith("; this receipt covers only segment 3 of a chain")
    (tmp_path / "one.json").write_bytes(to_json(segments[2]))
    assert verify_chain(tmp_path / "one.json").outcome == "invalid"
