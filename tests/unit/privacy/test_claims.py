"""What a member reports of a run, beside its vote: the jail layers that held, and what the run used, in buckets."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from quorate.crypto.digests import blob_digest, digest
from quorate.execute.engine import Execution
from quorate.model.claim import ClaimBody
from quorate.model.runs.trap import RunStatus
from quorate.model.units import MIB
from quorate.privacy.claims import claim

TAGS = (digest("tag"), digest("log tag"))
RUN = Execution(
    status=RunStatus.SUCCESS,
    output=b"o" * 1_000,
    log=b"l" * 24,
    fuel_used=10**8,
    memory_peak_bytes=50 * MIB,
    cpu_ms=300,
    in_bytes=5_000,
    layers=("landlock", "rlimits", "seccomp"),
)


def claimed(**changes: Any) -> ClaimBody:
    return claim(msgspec.structs.replace(RUN, **changes), TAGS, (b"result", b"log"))


def test_a_claim_names_result_and_log_as_they_are_published() -> None:
    said = claimed()
    assert (said.vote.tag, said.vote.log_tag) == TAGS
    assert (said.result_digest, said.result_bytes) == (blob_digest(b"result"), 6)
    assert (said.log_digest, said.log_bytes) == (blob_digest(b"log"), 3)


@pytest.mark.parametrize("layers", [("landlock", "rlimits", "seccomp"), ("rlimits",), ()])
def test_a_claim_lists_the_jail_layers_that_held_and_no_other(layers: tuple[str, ...]) -> None:
    assert claimed(layers=layers).isolation == layers


@pytest.mark.parametrize(
    ("field", "used", "bucket"),
    [
        ("cpu_ms", 300, "cpu_bucket_ms"),
        ("in_bytes", 5_000, "in_bucket_bytes"),
        ("output", b"o" * 1_000, "out_bucket_bytes"),
        ("log", b"l" * 24, "out_bucket_bytes"),
        ("memory_peak_bytes", 50 * MIB, "memory_bucket_bytes"),
    ],
)
def test_what_a_run_used_is_claimed_in_a_bucket_that_holds_it(field: str, used: Any, bucket: str) -> None:
    amount = 1_024 if bucket == "out_bucket_bytes" else used
    assert amount <= getattr(claimed(), bucket) < 2 * amount
    more = used * 10
    assert getattr(claimed(**{field: more}), bucket) > getattr(claimed(), bucket)
    others = set(ClaimBody.__struct_fields__) - {bucket}
    assert {name: getattr(claimed(**{field: more}), name) for name in others} == {
        name: getattr(claimed(), name) for name in others
    }
