"""What the client reads and refuses of data sets, without a network."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import pytest
from tests.support.programs.data_sets import PEEK, noise, sealed_set

from quorate.client.data.data_files import open_source
from quorate.client.draft import Draft
from quorate.client.drafting.request_to_job import RunRequest, builder_of
from quorate.crypto.data_sealing import DataCipher
from quorate.errors import ContradictoryOptions, InvalidField, TooLarge, UnknownData, UnreadableFile
from quorate.model.job_parts.dataset import CHUNK_BYTES, DATA_BYTES_MAX

TRIPS = sealed_set({"trips.csv": noise(50_000)})[0]


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_HOME", str(tmp_path / "home"))
    Path("peek.wat").write_text(PEEK)
    Path("trips.csv").write_text("a file")


def draft(**asked: Any) -> Draft:
    return builder_of(RunRequest(program="peek.wat", **({"data": [TRIPS]} | asked))).build()


def test_the_files_of_a_folder_lie_one_after_the_other() -> None:
    files = {"d/a": b"", "d/b": noise(CHUNK_BYTES - 1), "d/c": b"", "d/d": b"on the edge", "d/e": b""}
    Path("d").mkdir()
    for path, content in files.items():
        Path(path).write_bytes(content)
    source, (data, chunks) = open_source("d"), sealed_set(files)
    source.note(0)
    source.note(1)
    assert source.files == data.files
    assert [source.sealed(DataCipher(data.key, data.size_bytes), number) for number in (0, 1)] == chunks


def test_files_that_grow_are_missing_empty_or_too_large_are_refused() -> None:
    source = open_source("trips.csv")
    source.note(0)
    os.truncate("trips.csv", DATA_BYTES_MAX + 1)
    with pytest.raises(UnreadableFile, match=r"trips\.csv changed"):
        source.fingerprint()
    with pytest.raises(TooLarge, match="68,719,476,737 bytes"):
        open_source("trips.csv")
    os.truncate("trips.csv", 0)
    with pytest.raises(InvalidField, match="is empty"):
        open_source("trips.csv")
    with pytest.raises(UnreadableFile, match="nowhere"):
        open_source("nowhere")


def test_the_transfer_clock_grows_with_the_data() -> None:
    with_data, without = draft().without_slot_wait(), draft(data=[]).without_slot_wait()
    assert with_data.timeouts.transfer_ms - without.timeouts.transfer_ms == 50


@pytest.mark.parametrize(
    ("asked", "error", "words"),
    [
        ({"public": True}, ContradictoryOptions, "would publish the key"),
        ({"without": ["files"]}, ContradictoryOptions, "has no access to files"),
        ({"files": ["trips.csv"]}, InvalidField, "'trips.csv' is given twice"),
        ({"data": ["trips"]}, UnknownData, "no data set is called trips"),
        ({"data": ["../identity"]}, InvalidField, "is not a valid name for a data set"),
        ({"data": [sealed_set({"usr/x": b"x"})[0]]}, InvalidField, "would cover /usr"),
        ({"data": [sealed_set({str(at): b"x"})[0] for at in range(9)]}, InvalidField, "9 data sets"),
    ],
)
def test_a_job_that_cannot_have_its_data_is_refused(asked: dict[str, Any], error: type[Exception], words: str) -> None:
    with pytest.raises(error, match=words):
        draft(**asked)
