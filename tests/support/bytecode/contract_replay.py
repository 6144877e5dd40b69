"""Replays conformance vectors of the contract machine on programs built from `device/`: this machine and two boards."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterable
from pathlib import Path

import pytest
from tests.support.bytecode_vectors.form import Json, vectors
from tests.support.repository import ROOT

from quorate.execute.contracts.engines import CallRequest
from quorate.execute.contracts.vectors import observe, request_of
from quorate.language.flat_call_encoding import NeedsRoom, decode_answer, encode_request
from quorate.language.replay_files import ReplayedAnswer, answers_in, file_of

SECONDS_MAX = 240


def need(*programs: str) -> None:
    """Skips the test when the tools to build or run are not installed; in continuous integration they are."""
    missing = [program for program in programs if shutil.which(program) is None]
    if missing:
        pytest.skip(f"not installed (the packages are in .ci/packages): {', '.join(missing)}")


def encoded(request: CallRequest) -> bytes:
    return encode_request(request.binary, request.call, request.state, request.context, request.address)


def write_requests(path: Path, requests: Iterable[bytes]) -> None:
    path.write_bytes(file_of(requests))


def make(build: Path, *words: str) -> None:
    command = ["make", "-s", "-C", str(ROOT / "device"), f"BUILD={build}", *words]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=SECONDS_MAX)
    assert done.returncode == 0, done.stdout + done.stderr


def run_program(*command: str) -> list[ReplayedAnswer]:
    done = subprocess.run(
        command, capture_output=True, text=True, check=False, timeout=SECONDS_MAX, stdin=subprocess.DEVNULL
    )
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-4000:]
    return answers_in(done.stdout)


def run_board(build: Path, board: str) -> list[ReplayedAnswer]:
    """Runs the file `requests` in the build folder on an emulated board."""
    make_run = ["make", "-s", "-C", str(ROOT / "device"), f"BUILD={build}", f"CASES={build / 'requests'}"]
    return run_program(*make_run, f"run-replay-{board}")


def requests() -> list[bytes]:
    """One request for each vector of the repository."""
    return [encoded(request_of(vector, binaries)) for vector, binaries in vectors()]


def differences(answers: list[ReplayedAnswer]) -> list[tuple[str, Json, Json]]:
    """The vectors that were answered otherwise than expected: name, expectation, and what was seen."""
    known = vectors()
    assert len(answers) == len(known)
    found = []
    for (vector, binaries), answer in zip(known, answers, strict=True):
        try:
            seen = observe(vector, binaries, lambda _, data=answer.data: decode_answer(data))  # type: ignore[misc]
        except NeedsRoom as needed:
            seen = {"needs_room": needed.size}
        if seen != vector["expect"]:
            found.append((vector["name"], vector["expect"], seen))
    return found
