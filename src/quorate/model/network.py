"""The genesis of a network, whose digest is the network id, and the checkpoints of its ledger."""

from __future__ import annotations

from typing import Annotated, Literal

import msgspec

from quorate.errors import AboveCap, Fix, InvalidField, Options, TooLarge
from quorate.model.contracts.contract import GenesisContract
from quorate.model.job import Job, JobLimits
from quorate.model.job_parts.dataset import DATA_BYTES_MAX
from quorate.model.protocols import OLDEST, Since, require_supported_protocol
from quorate.model.serialization.codec import Part, Value, decode, entry_in
from quorate.model.signing.identity import KeyBundle
from quorate.model.units import (
    DAY_MS,
    KIB,
    LARGE_MEMORY_BYTES_MAX,
    LEDGER_KEYS_MAX,
    MIB,
    Bytes32,
    Count,
    Fuel,
    Hash,
    Micro,
    MicroCredits,
    Millis,
    Ms,
    Node,
    Small,
    Word,
)
from quorate.model.validators import EvmPublicKey, SeatKeys

DRAW_BLOCKS_MAX = 1
TERM_MS = 7 * DAY_MS
"""The default for `Genesis.term_ms_max`, the longest term of an agreement."""
TERM_MS_MAX = 30 * DAY_MS
CHANNEL_WINDOW_MS = DAY_MS
PUZZLE_BITS_MAX = 40
FEE_PER_MILLE_MAX = 100
SCORE_AT_START = 500
"""A new operator's reputation, out of 10,000. A higher `reputation_gate` would exclude every new operator."""
LIMITS_MAX = JobLimits(memory_bytes=4096 * MIB, fuel=Fuel(10**15), run_ms=Millis(DAY_MS), output_bytes=64 * MIB)
"""The highest limits of a job. Only native jobs of the second edition may have more memory and output (see
`NEW_NETWORK_LIMITS`). No job runs longer than a day, and the fuel lasts about as long (a second uses up to 10^10).
These are also the caps of networks that were founded before release 0.4.0."""
NEW_NETWORK_LIMITS = msgspec.structs.replace(
    LIMITS_MAX, memory_bytes=LARGE_MEMORY_BYTES_MAX, output_bytes=DATA_BYTES_MAX
)
"""The caps of a new network. Caps can never change, so memory and output are in effect limited only by offers."""


class GenesisAccount(Part, frozen=True):
    """An account in the genesis: its keys, its free balance, its stake, and the operator of its node. An account
    without an operator cannot make offers. `name` and `neighbourhood` are as in `Register`."""

    bundle: KeyBundle
    role: Word
    name: Word
    operator: Word
    neighbourhood: Word  # a group of operators that might collude
    balance_micro: Micro
    stake_micro: Micro


class Joining(Part, frozen=True):
    """The rules for joining the network. `authority` admits members and `treasury` funds them; both are accounts of the
    genesis. The treasury lends `stake_micro` to each invited provider or validator, and gives `credits_micro` to the
    user of each invited node and `provider_credits_micro` to each invited provider. If `puzzle_bits` is not 0, a proof
    of work of this difficulty can replace an invitation. If there are `governors`, they replace `authority` and control
    the treasury together; a decision needs `approvals` of them."""

    authority: Node
    treasury: Node
    stake_micro: Micro
    credits_micro: Micro
    provider_credits_micro: Micro
    puzzle_bits: Annotated[int, msgspec.Meta(ge=0, le=PUZZLE_BITS_MAX)]
    governors: Annotated[tuple[Node, ...], msgspec.Meta(max_length=16), Since(10)] = ()
    approvals: Annotated[Small, Since(10)] = 1

    def funds(self, role: str, *, has_user: bool) -> tuple[MicroCredits, MicroCredits]:
        """Return the stake and the credits that an invited new member receives."""
        stake = self.stake_micro if role in ("provider", "validator") else 0
        gift = self.credits_micro if has_user else self.provider_credits_micro if role == "provider" else 0
        return MicroCredits(stake), MicroCredits(gift)


class Caps(Part, frozen=True):
    """The caps of the network, which are part of its id. A job above a cap is refused before anyone else sees it."""

    limits: JobLimits
    input_bytes: Count
    program_bytes: Count
    replicas: Count

    @property
    def blob_bytes(self) -> int:
        """The maximum size of a blob: the largest program or input, plus a margin for the overhead of sealing."""
        return max(self.program_bytes, self.input_bytes) + MIB


class Windows(Part, frozen=True):
    """The time windows, in milliseconds of block time, to commit and reveal in a forced round, and after a cancel. A
    round is *forced* if a member moves its vote to the ledger, because the requester's side stalls or cheats."""

    commit_ms: Ms
    reveal_ms: Ms
    cancel_ms: Ms  # for providers to add evidence, before a job ends without a proven outcome


class Genesis(Value, frozen=True, tag="genesis"):
    """The initial configuration of a network.

    - `version` is the first protocol. `seed` makes each genesis unique. `suites` are the accepted signature suites.
    - `ledger` has the keys that sign checkpoints. `validators` has each validator's other keys, in the same order, and
      is empty for a sequencer. With `sequencer_evm`, a sequencer signs receipts for EVM contracts.
    - `threshold` is the fraction of members that must agree by default, such as (7, 10). The count is rounded up.
    - `reputation_gate` is the lowest reputation, out of 10,000, with which a provider may be drawn.
    - Providers pay `fee_per_mille` of their earnings into a pool for rewards.
    - Deploying a contract costs `kibibyte_micro` for each KiB that the ledger keeps permanently. It may be 0.
    - `draw_blocks` selects the block that gives an escrow its beacon: 0 for the block that opens it, 1 for the next.
    - `contracts` exist from the start. `epoch_ms` is the length of an epoch for contracts.
    - `term_ms_max` is the longest term of an agreement. Withdrawing stake takes a day longer than that.
    - With `hubs`, nodes communicate through a few public nodes, instead of directly.
    - After a payer has closed a channel, the payee has `channel_window_ms` to present a higher voucher.
    - `verifier` is the digest of the file that makes and checks proofs of jobs. The proof method `stark` requires it.
    """

    version: Count
    name: Word
    ledger: Annotated[tuple[KeyBundle, ...], msgspec.Meta(min_length=1, max_length=LEDGER_KEYS_MAX)]
    validators: Annotated[tuple[SeatKeys, ...], msgspec.Meta(max_length=LEDGER_KEYS_MAX)]
    sequencer_evm: EvmPublicKey | None
    suites: Annotated[tuple[Word, ...], msgspec.Meta(min_length=1, max_length=8)]
    caps: Caps
    windows: Windows
    bond_micro: Micro
    kibibyte_micro: Micro
    threshold: tuple[Count, Count]
    reputation_gate: Annotated[int, msgspec.Meta(ge=0, le=10_000)]
    fee_per_mille: Annotated[int, msgspec.Meta(ge=0, le=FEE_PER_MILLE_MAX)]
    draw_blocks: Annotated[int, msgspec.Meta(ge=0, le=DRAW_BLOCKS_MAX)]
    accounts: Annotated[tuple[GenesisAccount, ...], msgspec.Meta(max_length=4096)]
    joining: Joining
    hubs: bool
    verifier: Hash | None
    term_ms_max: Annotated[int, msgspec.Meta(ge=1, le=TERM_MS_MAX)]
    channel_window_ms: Annotated[int, msgspec.Meta(ge=1, le=TERM_MS_MAX)]
    epoch_ms: Annotated[int, msgspec.Meta(ge=1, le=31_536_000_000)]
    created_ms: Ms
    seed: Bytes32
    contracts: Annotated[tuple[GenesisContract, ...], msgspec.Meta(max_length=8192), Since(10)] = ()

    def __post_init__(self) -> None:
        """The fraction `threshold` is more than a half and at most 1."""
        part, whole = self.threshold
        if not whole < 2 * part <= 2 * whole:
            raise InvalidField(
                f"the threshold {part}/{whole} is out of range for the share of providers that must agree on a result",
                field="threshold",
                limit="more than half, at most all",
                fix="choose a fraction such as 7/10",
            )

    @property
    def ledger_kind(self) -> Literal["sequencer", "validators"]:
        return "validators" if self.validators else "sequencer"


def read_genesis(data: bytes) -> Genesis:
    """Decode a genesis. The version is checked first, because another version may have other fields."""
    version = entry_in(data, "version")
    if isinstance(version, int):
        require_supported_protocol(version)
    return decode(data, Genesis)


class Checkpoint(Value, frozen=True, tag="checkpoint"):
    """The state of the ledger after `height` blocks: the log has `size` events and the Merkle root `root`, and `state`
    is the digest of the state. The validators of `era` all sign the same bytes; a sequencer stays in era 0. `protocol`
    is the protocol in force after that block. No field may ever be added, because an outdated node must still be able
    to decode a checkpoint to learn that it has to stop."""

    network: Hash
    era: Count  # rises with each handover to another set of validators
    height: Count
    size: Count
    root: Hash
    state: Hash
    time_ms: Ms
    protocol: Annotated[Small, Since(10)] = OLDEST


def check_caps(job: Job, genesis: Genesis) -> None:
    """Raise AboveCap or TooLarge if the job exceeds a cap of the network."""
    caps, core = genesis.caps, job.core
    requested = {
        name: (getattr(core.limits, name), getattr(caps.limits, name)) for name in core.limits.__struct_fields__
    }
    requested["replicas"] = (core.proof.replicas, caps.replicas)
    for name, (value, cap) in requested.items():
        if value > cap:
            limit = f"{_format_limit(name, cap)}, the cap of this network"
            others = ""
            if value <= getattr(NEW_NETWORK_LIMITS, name, 0):
                others = ", run a script with --here, or create a new network; the caps of an existing one never change"
            raise AboveCap(
                _format_limit(name, value), field=name, limit=limit, fix=Fix("lower ", Options(name), others)
            )
    for name, size, cap in (
        ("program", core.program.size_bytes, caps.program_bytes),
        ("input", job.input_bytes, caps.input_bytes),
    ):
        if size > cap:
            raise TooLarge(
                f"the data has {size} bytes, which is more than this network accepts",
                field=name,
                limit=f"{cap} bytes, the cap of this network",
                fix="split it into smaller parts",
            )
    if not core.program.size_bytes:
        raise InvalidField("the program is empty", field="program", fix="pass a module")


def _format_limit(field: str, value: int) -> str:
    """Format a job's limit in the unit that the command line uses for it."""
    if field.endswith("_ms"):
        return f"{value / 1000:.10g} s"
    for name, unit, factor in (("memory_bytes", "MiB", MIB), ("output_bytes", "KiB", KIB)):
        if field == name and not value % factor:
            return f"{value // factor} {unit}"
    return f"{value} bytes" if field.endswith("_bytes") else str(value)
