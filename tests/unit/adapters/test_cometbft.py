"""The parts of the CometBFT adapter that need no engine. tests/e2e/networks/test_cometbft.py runs the real one."""

from __future__ import annotations

import json
from pathlib import Path

import msgspec
import pytest
from tests.support.repository import ROOT

from quorate.adapters.consensus.cometbft.engine import Introduction, Introductions
from quorate.adapters.consensus.cometbft.files import JOURNAL_FILES_KEPT, EngineFiles, ed25519_key_file, public_part
from quorate.adapters.consensus.cometbft.process import PACKAGE, VERSIONS, EngineProcess, find_engine
from quorate.adapters.consensus.cometbft.rpc import HeaderQuestion
from quorate.errors import InvalidField, MissingEngine


class Others:
    """Three of four equal validators, with the block hash that each names."""

    def __init__(self, *hashes: object) -> None:
        self.hashes = {bytes([number]): named for number, named in enumerate(hashes)}

    def known(self) -> frozenset[bytes]:
        return frozenset(self.hashes)

    def vouch(self, who: frozenset[bytes]) -> bool:
        return len(who) > 1

    async def ask(self, colleague: bytes, question: bytes) -> bytes:
        commit = {"block_id": {"hash": self.hashes[colleague]}}
        return json.dumps({"result": {"signed_header": {"commit": commit}}}).encode()


def said(digit: object, first_block: int = 1, address: str = "[::1]:7") -> bytes:
    return msgspec.json.encode(Introduction(str(digit) * 40, address, first_block, 8))


def introduced(others: Others) -> Introductions:
    heard = Introductions(others)
    assert all(heard.hear(colleague, said(colleague[0])) for colleague in others.hashes)
    return heard


async def test_one_liar_does_not_choose_the_trusted_block() -> None:
    assert await introduced(Others("bb", "aa", "aa")).trusted_block() == (9, "aa")
    assert await introduced(Others("bb", "aa", [])).trusted_block() is None


def test_one_liar_does_not_make_an_engine_drop_its_blocks() -> None:
    heard = Introductions(Others("", "", ""))
    heard.hear(b"\0", said(0, first_block=900))
    assert not heard.lack_block(5)
    heard.hear(b"\1", said(1, first_block=900))
    assert heard.lack_block(5)
    heard.hear(b"\2", said(2, first_block=5))
    assert not heard.lack_block(5)


def test_each_member_brings_one_engine_until_it_is_removed() -> None:
    heard = introduced(others := Others("", ""))
    for wrong in (said(7), said(0, address="a:1,x@b:2"), b"\xff", b"[]"):
        assert heard.hear(b"\0", wrong) is None
    del others.hashes[b"\1"]
    assert [heard.admits(digit * 40) for digit in "017"] == [True, False, False]


@pytest.mark.parametrize("method", ["dial_peers", "unsafe_flush_mempool", "broadcast_tx_async"])
def test_another_validator_may_only_read_headers(method: str) -> None:
    with pytest.raises(msgspec.ValidationError):
        msgspec.convert({"method": method}, HeaderQuestion)


def test_another_version_is_refused_with_the_line_to_type(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = tmp_path / "cometbft"
    program.write_text("#!/bin/sh\necho 0.38.25\n")
    program.chmod(0o700)
    monkeypatch.setenv("QUORATE_COMETBFT", str(program))
    assert find_engine() == program
    with pytest.raises(MissingEngine, match=r"has version 0.38.25; fix: go install .*@v0.40.0"):
        find_engine("ml_dsa_65")
    for version in (VERSIONS["ed25519"], "0.38.25+1a2b3c", "0.38.100"):
        program.write_text(f"#!/bin/sh\necho {version}\n")
        assert find_engine() == program
    for version in ("0.38.9", "0.38.24", "0.38.25-rc1", "0.39.0", "1.0.1", ""):
        program.write_text(f"#!/bin/sh\necho {version}\n")
        with pytest.raises(MissingEngine, match="has version"):
            find_engine()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("start", "then", "words"),
    [
        ("E[2026-03-01|10:00:00.000] CONSENSUS FAILURE!!!  module=consensus err=", "exec sleep 600", "set the clock"),
        ("panic: ", "exit 2", "set the clock"),
        ("E[2026-03-01|10:00:00.000] Stopping peer for error  err=panic: ", "exit 3", "status 3"),
    ],
)
async def test_a_panic_over_the_time_ends_the_engine(tmp_path: Path, start: str, then: str, words: str) -> None:
    program = tmp_path / "cometbft"
    program.write_text(f"#!/bin/sh\necho '{start}block time 2026-03-01 10:06:00 is too far in the future'\n{then}\n")
    program.chmod(0o700)
    process = await EngineProcess.start(program, tmp_path, tmp_path / "log")
    await process.ended
    assert words in str(process.failure())


@pytest.mark.parametrize("file", [".ci/install", "docs/guides/machines/validators.md"])
def test_one_version_is_pinned_everywhere(file: str) -> None:
    assert f"go install {PACKAGE}@v{VERSIONS['ed25519']}" in (ROOT / file).read_text()


@pytest.mark.parametrize("data", [b"", b"{}", ed25519_key_file(bytes(32)).replace(b"Ed25519", b"Sr25519")])
def test_a_file_that_is_no_key_is_refused(data: bytes) -> None:
    with pytest.raises(InvalidField, match="consensus-key"):
        public_part(data)


def test_only_the_newest_files_of_the_journal_stay(tmp_path: Path) -> None:
    journal, names = tmp_path / "cometbft/data/cs.wal", [*(f"wal.{number}" for number in range(990, 1003)), "wal"]
    journal.mkdir(parents=True)
    for name in names:
        (journal / name).touch()
    EngineFiles(tmp_path).trim_journal()
    assert {path.name for path in journal.iterdir()} == set(names[-JOURNAL_FILES_KEPT - 1 :])
