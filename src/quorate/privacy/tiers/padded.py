"""The privacy tier `padded`: a sealed job whose sizes, usage and price depend on its limits, and not on its data.

The tags (the keyed hashes that members vote on) cover the bytes without padding, so the owner can disclose a result in
the same way as for any sealed job. See docs/guides/privacy/anonymous.md.
"""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from quorate.crypto.digests import remembered_digest
from quorate.crypto.sealing import log_tag, out_key, result_tag, seal_to
from quorate.crypto.signing import RandomBytes
from quorate.crypto.vault import JobSeeds
from quorate.errors import BadSeal, ContradictoryOptions, InvalidField, TooLarge
from quorate.execute.engine import Execution
from quorate.model.job import Job, JobCore
from quorate.model.units import KIB, MIB
from quorate.privacy.claims import claim, plain_outcome
from quorate.privacy.tier import CoreKeys, OpenedInput, OutputPart, Place, Sealed, SealedJob
from quorate.privacy.tiers.sealed import SEALED, SealedMember, SealedOwner, SealedPublic, output_info

INPUT_SIZES = (64 * KIB, MIB, 16 * MIB)
FRAME_BYTES = 4 * KIB
"""The room for an output's encoding. A full output with hundreds of files needs more, and is then sent larger."""
STEP_MS = 5_000  # the granularity at which others can observe a run's duration
_END = b"\x80"


def padded(data: bytes, size: int) -> bytes:
    """Return `data` followed by an end marker and zeros, up to a multiple of `size` (ISO/IEC 7816-4)."""
    return data + _END + bytes(-(len(data) + 1) % size)


def unpadded(data: bytes) -> bytes:
    marked = data.rstrip(b"\0")
    if not marked.endswith(_END):
        raise BadSeal("the end marker of the padded data is missing", field="padding")
    return marked[:-1]


class PaddedOwner(SealedOwner):
    def seal(
        self, core_with: Callable[[CoreKeys], JobCore], plaintext: bytes, seeds: JobSeeds, draw: RandomBytes
    ) -> SealedJob:
        size = next((size for size in INPUT_SIZES if len(plaintext) < size), None)
        if size is None:
            limit = f"less than {INPUT_SIZES[-1] // MIB} MiB for a padded job"
            raise TooLarge(
                f"the input has {len(plaintext):,} bytes, which is too large to be padded",
                field="input",
                limit=limit,
                fix="send a smaller input",
            )
        return super().seal(core_with, padded(plaintext, size), seeds, draw)

    def unpacked(self, opened: bytes) -> bytes:
        return unpadded(opened)


class PaddedMember(SealedMember):
    def open(self, job: Job, place: Place, wrapped: bytes, blob: bytes) -> OpenedInput:
        opened = super().open(job, place, wrapped, blob)
        return opened._replace(plaintext=unpadded(opened.plaintext))

    def seal(self, job: Job, place: Place, opened: OpenedInput, execution: Execution, draw: RandomBytes) -> Sealed:
        """Pad and encrypt the result and the log, and claim that the run used up all of its limits."""
        assert opened.secret is not None
        output, log = plain_outcome(execution)
        key = out_key(opened.secret.content_key)
        job_id = remembered_digest(job)
        limits = job.core.limits
        tags = result_tag(key, job_id, place.agreement, output), log_tag(key, job_id, place.agreement, log)

        def sealed(part: OutputPart, data: bytes, size_max: int) -> bytes:
            info = output_info(job, place.agreement, place.member, part)
            return seal_to(job.core.result_key, padded(data, size_max + FRAME_BYTES), info, draw)

        result = sealed("result", output, limits.output_bytes)
        sealed_log = sealed("log", log, job.core.log_bytes)
        full = msgspec.structs.replace(
            execution,
            fuel_used=limits.fuel,
            memory_peak_bytes=limits.memory_bytes,
            cpu_ms=limits.run_ms,
            in_bytes=job.input_bytes,
            output=result,
            files=(),
            log=sealed_log,
        )
        return Sealed(claim(full, tags, (result, sealed_log)), result, sealed_log)


class PaddedPublic(SealedPublic):
    def require_options(self, core: JobCore) -> None:
        for field, given, why in (
            ("array", core.is_array, "an array cannot be padded: the number of its runs would show"),
            ("data", core.data, "a data set cannot be padded: its size would show"),
            ("program", core.program.kind not in ("wasm", "runtime"), "only what runs in WebAssembly can be padded"),
        ):
            if given:
                raise ContradictoryOptions(why, field=field, fix="omit --metadata padded")
        if core.timeouts.transfer_ms < 2 * STEP_MS:
            limit = f"at least {2 * STEP_MS // 1000} s for a padded job"
            raise InvalidField(
                f"the transfer timeout of {core.timeouts.transfer_ms} ms is too short",
                field="transfer_ms",
                limit=limit,
                fix="increase --transfer-seconds",
            )


STILL_SHOWN = (
    "The usage in the claims of a padded job is that of its limits, and it pays for all of its fuel. Others still see "
    "the program's digest, the limits, which of three sizes the input has, whether the run failed, and its time in "
    f"steps of {STEP_MS // 1000} s."
)

PADDED = SEALED._replace(
    name="padded",
    privacy=("padded",),
    owner=PaddedOwner(),
    member=PaddedMember(),
    public=PaddedPublic(),
    words=SEALED.words._replace(
        summary="as sealed, with fixed sizes and a fixed price, sent in batches",
        compared=SEALED.words.compared._replace(extra_work="padding, and waiting for a batch"),
        note=f"{SEALED.words.note}; padded, but "
        f"others still see program, limits, and the time in steps of {STEP_MS // 1000} s",
        others_see=("Network, ledger and the requester's node see ciphertext of fixed sizes, and commitments.",),
        caveats=(*SEALED.words.caveats, STILL_SHOWN),
    ),
    capability="wasm:pure",
    step_ms=STEP_MS,
)
