"""Every input of the fuzz corpus is taken, or refused with a typed error. docs/security/fuzzing.md says how it
grows."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.hostile.growing import CORPUS, fault_of, grow, inputs_of
from tests.hostile.readers import READERS, Reader

from quorate.texts.release_manifest import listed_files

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("name", READERS)
def test_no_input_of_the_corpus_finds_a_fault(name: str) -> None:
    inputs = inputs_of(name)
    assert inputs
    faults = {line: fault for line, data in enumerate(inputs, 1) if (fault := fault_of(READERS[name], data))}
    assert faults == {}, f"by the lines of {name}.hex"


def test_each_file_has_its_reader() -> None:
    assert {path.stem for path in CORPUS.iterdir()} == set(READERS)


def test_growing_finds_a_fault_and_keeps_its_input(tmp_path: Path) -> None:
    careless = Reader(lambda data: listed_files(data.decode("ascii").encode()), READERS["file_list"].seeds)
    grow("careless", careless, 0.2, tmp_path)
    assert any("UnicodeDecodeError" in fault_of(careless, data) for data in inputs_of("careless", tmp_path))
