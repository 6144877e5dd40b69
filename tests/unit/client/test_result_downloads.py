"""Saving the large files of a result from a node: resumed, checked, and never under their name before that."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from pathlib import Path
from threading import Event

import pytest
from tests.support.programs.data_sets import noise

from quorate.client.results.array_elements import Element, element_of
from quorate.client.results.large_files import LargeContent, NodeSource
from quorate.client.results.partial_downloads import locate_partial
from quorate.client.results.result_diff import run_differences
from quorate.client.results.result_files import save_files
from quorate.client.submission.spot_checks import difference_of
from quorate.crypto.data_sealing import derive_result_key
from quorate.errors import BadCommitment, InvalidField, NoNetwork
from quorate.execute.native.program import NO_WHEELS, native_program
from quorate.model.job_parts.dataset import CHUNK_BYTES
from quorate.model.runs.large_files import LARGE_RESULTS_FILE, LargeFile, LargeFiles
from quorate.model.runs.workspace import RunFile
from quorate.model.serialization.codec import encode

FILES = {"a": noise(100, "a"), "b": noise(2 * CHUNK_BYTES, "b"), "c": b""}
LISTED = {path: LargeFile(path, len(content), hashlib.sha256(content).digest()) for path, content in FILES.items()}
OTHER = LargeFile("a", 100, bytes(32))


class FakeNode:
    """Serves the chunks of `content` before number `end`, and notes which were read."""

    def __init__(self, content: bytes = b"".join(FILES.values()), end: int = 3) -> None:
        self.content = content
        self.end = end
        self.read: list[int] = []
        self.source = NodeSource(list(LISTED.values()), self.read_chunks)

    def read_chunks(self, numbers: range, stop: Event) -> Iterator[bytes]:
        for number in numbers:
            if number >= self.end:
                raise NoNetwork("the node went away")
            self.read.append(number)
            yield self.content[number * CHUNK_BYTES : (number + 1) * CHUNK_BYTES]

    def save(self, folder: Path) -> None:
        save_files({path: LargeContent(file, self.source) for path, file in LISTED.items()}, folder)


def read_folder(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.iterdir()}


@pytest.mark.slow
def test_an_interrupted_download_continues_where_it_stopped(tmp_path: Path) -> None:
    first, second = FakeNode(end=2), FakeNode()
    with pytest.raises(NoNetwork):
        first.save(tmp_path)
    assert not (tmp_path / "b").exists()
    second.save(tmp_path)
    assert (first.read, second.read) == ([0, 1], [2])
    assert read_folder(tmp_path) == FILES


@pytest.mark.slow
@pytest.mark.parametrize("size_bytes", [7, len(FILES["b"]), len(FILES["b"]) + 1])
def test_a_wrong_partial_file_is_downloaded_again(tmp_path: Path, size_bytes: int) -> None:
    locate_partial(LISTED["b"], tmp_path / "b").write_bytes(bytes(size_bytes))
    FakeNode().save(tmp_path)
    assert read_folder(tmp_path) == FILES


def test_other_content_than_was_voted_on_is_neither_saved_nor_streamed_to_its_end(tmp_path: Path) -> None:
    node, streamed = FakeNode(FILES["a"] + FILES["b"][:-1] + bytes([FILES["b"][-1] ^ 1])), list[bytes]()
    with pytest.raises(BadCommitment, match="b does not match the digest"):
        node.save(tmp_path)
    assert list(read_folder(tmp_path)) == ["a"]
    with pytest.raises(BadCommitment):
        streamed.extend(node.source.stream(LISTED["b"]))
    assert sum(map(len, streamed)) < len(FILES["b"])
    assert b"".join(FakeNode().source.stream(LISTED["b"])) == FILES["b"]


@pytest.mark.parametrize("link", [Path.symlink_to, Path.hardlink_to])
def test_a_download_is_not_written_through_a_link(tmp_path: Path, link) -> None:
    (tmp_path / "mine").write_bytes(b"mine")
    link(locate_partial(LISTED["a"], tmp_path / "a"), tmp_path / "mine")
    with pytest.raises(InvalidField):
        FakeNode().save(tmp_path)
    assert (tmp_path / "mine").read_bytes() == b"mine"


def test_each_job_and_each_content_has_its_own_key() -> None:
    lists = [LargeFiles(files=(file,)) for file in (LISTED["a"], OTHER)]
    assert len({derive_result_key(key, listed) for key in (None, b"1" * 32, b"2" * 32) for listed in lists}) == 6


def test_checks_compare_large_files_without_downloading_them() -> None:
    def make_run(file: LargeFile) -> Element:
        return element_of(0, "success", 0, b"", [RunFile(LARGE_RESULTS_FILE, encode(LargeFiles(files=(file,))))])

    one, other, program = make_run(LISTED["a"]), make_run(OTHER), native_program(NO_WHEELS)[0]
    assert not difference_of(program, [one], [one])
    assert difference_of(program, [one], [other])
    assert [found.said for found in run_differences(one, other)] == [
        "the large file a has another digest at one provider than at another"
    ]
