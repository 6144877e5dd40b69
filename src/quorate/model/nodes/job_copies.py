"""The messages with which a requester's node leaves encrypted copies of its paid jobs with their providers."""

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.units import KIB, MIB, Bytes32

COPY_BYTES_MAX = 3 * MIB
COPY_DAYS = 2

_Sealed = Annotated[bytes, msgspec.Meta(max_length=COPY_BYTES_MAX)]


class KeepJobCopy(Value, frozen=True, tag="keep_job_copy"):
    """Asks a provider to keep `sealed` for the sender. The response has its digest as the nonce."""

    first_protocol = 12
    size_max = COPY_BYTES_MAX + KIB

    sealed: _Sealed


class AskJobCopy(Value, frozen=True, tag="ask_job_copy"):
    """Asks for the sender's copy with the lowest digest above `after`. The response has that as the nonce."""

    first_protocol = 12

    after: Bytes32


class JobCopyNews(Value, frozen=True, tag="job_copy_news"):
    """Says whether the provider has the copy. `sealed` is empty unless it was asked for."""

    first_protocol = 12
    size_max = COPY_BYTES_MAX + KIB

    nonce: Bytes32
    is_kept: bool
    sealed: _Sealed
