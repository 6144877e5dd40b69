"""Adapts a draft with large files just before it is quoted or sealed: large inputs become a data set, and the timeout
is extended for large results. A job's fingerprint is computed before these changes, so a repeated submission with the
same idempotency key finds its job without uploading anything."""

from __future__ import annotations

from dataclasses import replace

import msgspec

from quorate.client.draft import Draft
from quorate.crypto.data_sealing import uses_of
from quorate.execute.containers.task import split_off_image
from quorate.jobs.large_files import estimate_sealing_ms
from quorate.model.job_parts.dataset import DataSet, DataUse
from quorate.model.runs.workspace import RunFile, RunInput
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import DIGEST_BYTES, ROUNDS_MAX, Digest, Millis


def attach_data_set(draft: Draft, data: DataSet | None) -> Draft:
    """Return the draft with `data` in place of its local files. `data` is None if those files are all empty."""
    given = decode(draft.input, RunInput)
    if data is None:
        files = (*given.workspace.files, *(RunFile(file.path, b"") for file in draft.local_files))
        workspace = msgspec.structs.replace(given.workspace, files=tuple(sorted(files, key=lambda file: file.path)))
    else:
        workspace = msgspec.structs.replace(given.workspace, data=(*given.workspace.data, data))
    content = encode(msgspec.structs.replace(given, workspace=workspace))
    return replace(draft, input=content, data=uses_of(workspace.data), local_files=())


def assume_data_set(draft: Draft) -> Draft:
    """Return the draft with a placeholder data set as large as its local files. A quote needs only the size."""
    if not (size_bytes := sum(file.size_bytes for file in draft.local_files)):
        return draft
    use = DataUse(digest=Digest(bytes(DIGEST_BYTES)), size_bytes=size_bytes)
    return replace(draft, data=(*draft.data, use))


def name_image(sentence: str, draft: Draft) -> str:
    """Return a quote's sentence with the right name for the placeholder data set, whose content the node cannot see."""
    inputs, image = split_off_image(draft.local_files)
    if not image:
        return sentence
    return sentence.replace("your large files (", "your image and large files (" if inputs else "your image (")


def add_sealing_time(draft: Draft) -> Draft:
    """Extend the run's timeout by the time that members need to seal large results after the run.

    A timeout that differs from the time limit was set by the user, and is kept. The expiry is extended too, unless
    `draft.lanes` says that the user set it or the transfer timeout (`has_named_clock`).
    """
    more_ms = estimate_sealing_ms(draft.limits.output_bytes)
    if not more_ms or draft.timeouts.run_ms != draft.limits.run_ms:
        return draft
    timeouts = msgspec.structs.replace(draft.timeouts, run_ms=Millis(draft.timeouts.run_ms + more_ms))
    has_named_clock = draft.lanes is not None and draft.lanes.has_named_clock
    expires_in_ms = draft.expires_in_ms + (0 if has_named_clock else ROUNDS_MAX * more_ms)
    return replace(draft, timeouts=timeouts, expires_in_ms=Millis(expires_in_ms))
