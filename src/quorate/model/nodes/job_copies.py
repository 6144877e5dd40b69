"""The messages with which a requester's node leaves encrypted copies of its paid jobs with their providers."""

from typing import Annotated

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.units import KIB, MIB, Bytes32

COPY_BYTES_MAX = 3 * MIB
COPY_DAYS = 2  # how long a provider keeps a copy

_Sealed = Annotated[bytes, msgspec.Meta(max_length=COPY_BYTES_MAX)]


class KeepJobCopy(Value, frozen=True, tag="keep_job_copy"):
    """Asks a provider to store `sealed` for the sender. The response's nonce is the digest of `sealed`."""

    first_protocol = 12
    size_max = COPY_BYTES_MAX + KIB

    sealed: _Sealed


class AskJobCopy(Value, frozen=True, tag="ask_job_copy"):
    """Asks for the sender's copy with the lowest digest above `after`. The response's nonce is `after`."""

    first_protocol = 12

    after: Bytes32


class JobCopyNews(Value, frozen=True, tag="job_copy_news"):
    """The provider's response: whether it has the copy. `sealed` is set only in a response to `AskJobCopy`."""

    first_protocol = 12
    size_max = COPY_BYTES_MAX + KIB

    nonce: Bytes32
    is_kept: bool
    sealed: _Sealed
