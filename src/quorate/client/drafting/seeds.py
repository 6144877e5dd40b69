"""Chooses the seed for a script's random numbers."""

from __future__ import annotations

import os
import re
import secrets
from collections.abc import Mapping, Sequence
from dataclasses import replace

import msgspec

from quorate.client.records.draft_origin import SeedKind
from quorate.crypto.digests import blob_digest, digest
from quorate.execute.native.array_elements import named_seed
from quorate.guest.starter.secret_libraries import SECRET_LIBRARIES
from quorate.model.job_parts.dataset import DataSet
from quorate.model.runs.run_settings import Step
from quorate.scripts.request import RunRequest

FRESH_SEED_BITS = 256
_ASKS_FOR_SECRETS = re.compile(
    rb"\b(import +([\w.]+( as \w+)?, *)*|from +)(secrets|%s)\b|\bSystemRandom\b|(?<!/)\b(u|get)random\b"
    % "|".join(SECRET_LIBRARIES).encode()
)
"""Matches code that seems to use secret randomness. It is only a guess; the run's record shows the real use."""


def with_hidden_seed(request: RunRequest, code: bytes, data: Sequence[DataSet]) -> tuple[RunRequest, SeedKind]:
    """Give a sealed job a fresh seed if its `code` seems to need secrets. Otherwise derive it from the data sets and
    large files: if a noisy count got the same noise before and after a row is added, subtraction would reveal the
    row."""
    if request.seed is not None or request.public:
        return request, "known"
    if _ASKS_FOR_SECRETS.search(re.sub(rb"#.*", b"", code)):
        return replace(request, hidden_seed=secrets.randbits(FRESH_SEED_BITS)), "fresh"
    if data or request.local_files:
        # A data set's key identifies its content. Large files are not read, so size and modification time are used.
        stamps = (msgspec.msgpack.encode((one.path, one.size_bytes, one.modified_ns)) for one in request.local_files)
        of_data = digest("job seed", *sorted(one.key for one in data), *stamps)
        return replace(request, hidden_seed=int.from_bytes(of_data)), "derived"
    return request, "derived"


def choose_seed(request: RunRequest, steps: Sequence[Step], files: Mapping[str, bytes]) -> bytes:
    """Return the seed. By default it depends only on the command and its files, not on the directory or the date."""
    if request.seed is not None:
        return named_seed(request.seed)
    variables = sorted((name, os.fsencode(value)) for name, value in request.environment.items())
    given = (steps, variables, sorted((path, blob_digest(files[path])) for path in files))
    hidden = () if request.hidden_seed is None else (named_seed(request.hidden_seed),)
    return digest("job seed", msgspec.msgpack.encode(given), *hidden)
