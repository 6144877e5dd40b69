"""Grows the corpus: `python -m tests.hostile.growing [SECONDS [READER ...]]`, with 10 seconds for each reader.

It damages sound inputs and those of the corpus, and keeps each one that takes a new step from line to line in Quorate.
An input that finds a fault is kept too, so `test_corpus.py` fails until the fault is mended.
"""

from __future__ import annotations

import contextlib
import sys
import time
import traceback
from pathlib import Path
from random import Random
from types import FrameType
from typing import Any

from tests.hostile.mutations import KINDS, Mutator, damaged
from tests.hostile.readers import READERS, Reader
from tests.support.repository import SOURCE

from quorate.errors import QuorateError
from quorate.model.serialization.codec import decode, encode, type_tag_in

CORPUS = Path(__file__).parent / "corpus"
INPUT_BYTES_MAX = 2048
_OURS = (str(SOURCE), "<")  # the readers of values are generated, and have no file
Step = tuple[str, int, int]


def inputs_of(name: str, folder: Path = CORPUS) -> list[bytes]:
    """A file has one input a line, in hexadecimal."""
    path = folder / f"{name}.hex"
    return [bytes.fromhex(line) for line in path.read_text().splitlines()] if path.exists() else []


def fault_of(reader: Reader, data: bytes) -> str:
    """Empty if the reader takes the input or refuses it with a typed error."""
    try:
        reader.read(data)
    except QuorateError:
        pass
    except Exception as fault:
        place = traceback.extract_tb(fault.__traceback__)[-1]
        return f"{type(fault).__name__} at {Path(place.filename).name}:{place.lineno}"
    return ""


def steps_of(reader: Reader, data: bytes) -> set[Step]:
    """A fault counts as a step."""
    steps, last = set[Step](), 0

    def traced(frame: FrameType, event: str, argument: object) -> Any:
        nonlocal last
        if not frame.f_code.co_filename.startswith(_OURS):
            return None
        steps.add((frame.f_code.co_filename, last, last := frame.f_lineno))
        return traced

    before = sys.gettrace()
    sys.settrace(traced)
    try:
        fault = fault_of(reader, data)
    finally:
        sys.settrace(before)
    return steps | {(fault, 0, 0)} if fault else steps


def _altered(data: bytes, mutator: Mutator, dice: Random) -> bytes:
    """A value is mostly altered within its form."""
    with contextlib.suppress(QuorateError, IndexError):
        if (kind := KINDS.get(type_tag_in(data))) and dice.random() < 0.7:
            mutator.see(value := decode(data, kind))
            return encode(mutator.mutated(value))
    return damaged(data, dice)


def grow(name: str, reader: Reader, seconds: float, folder: Path = CORPUS) -> list[bytes]:
    """Adds to the file of the reader, and never removes a line. Returns the new inputs."""
    dice, kept = Random(), inputs_of(name, folder)
    mutator, known = Mutator(dice), [*reader.seeds(), *kept]
    seen = {step for data in known for step in steps_of(reader, data)}
    new, end = [], time.process_time() + seconds
    while time.process_time() < end:
        data = _altered(dice.choice(known), mutator, dice)
        if len(data) <= INPUT_BYTES_MAX and not (steps := steps_of(reader, data)) <= seen:
            seen |= steps
            known.append(data)
            new.append(data)
    (folder / f"{name}.hex").write_text("".join(f"{data.hex()}\n" for data in (*kept, *new)))
    return new


def main(arguments: list[str]) -> int:
    seconds, names = arguments[0] if arguments else "10", arguments[1:] or list(READERS)
    if not seconds.isdigit() or not READERS.keys() >= set(names):
        raise SystemExit(f"{__doc__}\nThe readers: {', '.join(READERS)}")
    has_faults = False
    for name in names:
        new = grow(name, READERS[name], int(seconds))
        faults = sorted({fault_of(READERS[name], data) for data in new} - {""})
        print(f"{name}: {len(new)} new inputs", *faults, sep="\n  ", flush=True)
        has_faults |= bool(faults)
    return int(has_faults)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
