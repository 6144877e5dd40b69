"""Whether a checkpoint belongs to the history of the present validators (docs/adr/networks.md)."""

from typing import Annotated, Literal

import msgspec

from quorate.model.serialization.codec import Value
from quorate.model.units import Bytes32, Count, Hash
from quorate.model.validators import ERAS_MAX

_Hex = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{64}$")]


class HistoryClaim(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A checkpoint says that the log of `size` events had this `root`. `eras` has the digests of the validator sets
    from era 1 up to its own."""

    network: _Hex
    eras: Annotated[tuple[_Hex, ...], msgspec.Meta(max_length=ERAS_MAX)]
    size: Count
    root: _Hex


class SequencerClaim(HistoryClaim, frozen=True):
    """The claim of a checkpoint that a sequencer has signed. It can be compared only if that has since handed over."""


OTHER_NETWORK = "this node belongs to another network"
NO_VALIDATORS = "a sequencer orders this ledger"


class HistoryView(msgspec.Struct, frozen=True):
    """`unpinned` means that the claim could not be compared. `detail` says why."""

    history: Literal["pinned", "unpinned", "forged"]
    detail: str


class AskLogRoot(Value, frozen=True, tag="ask_log_root"):
    """A node asks for the root that the log had with `size` events. A validator answers once it has reached `era`."""

    first_protocol = 10

    era: Count
    size: Count
    nonce: Bytes32


class LogRootNews(Value, frozen=True, tag="log_root_news"):
    """`root` is None if the log is shorter."""

    first_protocol = 10

    nonce: Bytes32
    root: Hash | None
