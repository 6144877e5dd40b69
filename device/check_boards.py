"""Builds the contract machine for two microcontroller boards, replays every conformance vector on them in QEMU, and
prints the sizes of its parts.

    make -C device
    python device/check_boards.py [--build FOLDER] [--vectors FOLDER]

Exit code 0 when all vectors were met, 1 when one was not or a build failed, 69 when a tool is missing. The boards are
emulated: what is shown holds for the code, and says nothing about time on a board.
"""

from __future__ import annotations

import argparse
import json
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any, NamedTuple

from quorate.execute.contracts.engines import CallRequest
from quorate.execute.contracts.vectors import observe, request_of
from quorate.language.flat_call_encoding import NeedsRoom, decode_answer, encode_request
from quorate.language.host import CallEnd, EngineFault
from quorate.language.replay_files import ReplayedAnswer, answers_in, file_of

HERE = Path(__file__).resolve().parent
VECTORS = HERE.parent / "tests" / "vectors" / "bytecode"
BOARDS = {"rv32": "rv32imc", "cortex-m4": "Cortex-M4"}
PACKAGES = {
    "riscv64-unknown-elf-gcc": "gcc-riscv64-unknown-elf",
    "arm-none-eabi-gcc": "gcc-arm-none-eabi",
    "qemu-system-riscv32": "qemu-system-misc",
    "qemu-system-arm": "qemu-system-arm",
}
RUN_S_MAX = 600
UNAVAILABLE = 69

Vector = tuple[dict[str, Any], dict[str, str]]
"""A vector and the binaries of its file."""


class Tally(NamedTuple):
    """`too_large` counts the vectors whose contract declares more memory than the board has: it is never run with
    less."""

    met: int
    too_large: int
    differing: list[str]


def vectors_in(folder: Path) -> list[Vector]:
    files = [json.loads(path.read_text()) for path in sorted(folder.glob("*.json"))]
    return [(vector, file["containers"]) for file in files for vector in file["vectors"]]


def flat(request: CallRequest) -> bytes:
    return encode_request(request.binary, request.call, request.state, request.context, request.address)


def tally(vectors: list[Vector], answers: list[ReplayedAnswer]) -> Tally:
    met, too_large, differing = 0, 0, []
    for (vector, binaries), answer in zip(vectors, answers, strict=True):

        def answered(_: CallRequest, data: bytes = answer.data) -> CallEnd:
            return decode_answer(data)

        try:
            same = observe(vector, binaries, answered) == vector["expect"]
        except NeedsRoom:
            too_large += 1
            continue
        met += same
        differing += [] if same else [vector["name"]]
    return Tally(met, too_large, differing)


def make(build: Path, *words: str) -> str:
    command = ["make", "-s", "-C", str(HERE), f"BUILD={build}", *words]
    done = subprocess.run(
        command, capture_output=True, text=True, check=False, timeout=RUN_S_MAX, stdin=subprocess.DEVNULL
    )
    if done.returncode:
        raise EngineFault(f"{' '.join(words)}: {(done.stdout[-400:] + done.stderr[-1200:]).strip()}")
    return done.stdout


def replayed(board: str, vectors: list[Vector], build: Path) -> Tally:
    cases = build / f"vectors-{board}"
    cases.write_bytes(file_of(flat(request_of(*one)) for one in vectors))
    return tally(vectors, answers_in(make(build, f"CASES={cases}", f"run-replay-{board}")))


def show(board: str, found: Tally) -> None:
    refused = f"; {found.too_large} more declare more memory than it has, and are refused" if found.too_large else ""
    print(f"{BOARDS[board]}: {found.met} vectors met, {len(found.differing)} differ{refused}", flush=True)
    for name in found.differing:
        print(f"  differs: {name}")


def check(vectors: list[Vector], build: Path) -> bool:
    """Whether both boards met all vectors that they have the memory for. Raises EngineFault for a failed build or
    run."""
    print("emulated by QEMU, not on a board", flush=True)
    build.mkdir(parents=True, exist_ok=True)
    met = True
    for board in BOARDS:
        found = replayed(board, vectors, build)
        show(board, found)
        met = met and not found.differing
    print(make(build, "size"), end="")
    return met


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--build", type=Path, default=HERE.parent / "build" / "device")
    parser.add_argument("--vectors", type=Path, default=VECTORS)
    options = parser.parse_args()
    missing = [package for program, package in PACKAGES.items() if shutil.which(program) is None]
    if missing:
        print(f"device: not installed: {' '.join(missing)} (apt-get install {' '.join(missing)})", file=sys.stderr)
        return UNAVAILABLE
    vectors = vectors_in(options.vectors)
    if not vectors:
        print(f"device: no vectors in {options.vectors}", file=sys.stderr)
        return 1
    try:
        return 0 if check(vectors, options.build.resolve()) else 1
    except EngineFault as fault:
        print(f"device: {fault}", file=sys.stderr)
        return 1


if __name__ == "__main__":
    sys.exit(main())
