"""Messages to check whether a checkpoint belongs to the history of the current validators (docs/adr/networks.md)."""

from typing import Annotated, Literal

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.units import Bytes32, Count, Hash
from quorate.model.validators import ERAS_MAX

_Hex = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{64}$")]


class HistoryClaim(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A checkpoint's claim that the log had this `root` at `size` events. An *era* is the term of one set of
    validators. `eras` has the digests of these sets from era 1 up to the checkpoint's era."""

    network: _Hex
    eras: Annotated[tuple[_Hex, ...], msgspec.Meta(max_length=ERAS_MAX)]
    size: Count
    root: _Hex


class SequencerClaim(HistoryClaim, frozen=True):
    """The claim of a sequencer's checkpoint. It can be checked only after that sequencer's handover to validators."""


OTHER_NETWORK = "this node belongs to another network"
NO_VALIDATORS = "a sequencer orders this ledger"


class HistoryView(msgspec.Struct, frozen=True):
    """The result of the check: `pinned` (confirmed), `forged`, or `unpinned` (not checkable; `detail` says why)."""

    history: Literal["pinned", "unpinned", "forged"]
    detail: str


class AskLogRoot(Value, frozen=True, tag="ask_log_root"):
    """A request for the root that the log had at `size` events. A validator responds once it has reached `era`."""

    first_protocol = 10

    era: Count
    size: Count
    nonce: Bytes32


class LogRootNews(Value, frozen=True, tag="log_root_news"):
    """The response to `AskLogRoot`. `root` is None if the log has fewer events."""

    first_protocol = 10

    nonce: Bytes32
    root: Hash | None
