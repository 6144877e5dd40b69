"""A contract is a program with callable functions, hard limits, and a state that is kept from call to call.

`Contract` is what the program declares. `Deployment` puts it on a ledger, where its id is the digest of the deployment.
A running contract sees only the first 16 bytes of this id (through the instruction SELF).
"""

import re
from typing import Annotated, Final, Literal

import msgspec

from quorate.errors import InvalidField
from quorate.model.demands import Proof
from quorate.model.program import TIER_LIMITS, Program
from quorate.model.serialization.codec import Part, Value
from quorate.model.units import AMOUNT_MAX, KIB, MIB, Bytes32, Count, Hash, Micro, Node, Word

FUNCTIONS_MAX: Final = 64
PARAMETERS_MAX: Final = 16
CONTRACT_STATE_MAX: Final = 16 * MIB
CONTRACT_BYTES_MAX: Final = 4 * MIB
BYTECODE_BYTES_MAX: Final = 256 * KIB
BYTECODE_MEMORY_MAX: Final = 16 * MIB
CALL_CYCLES: Final = 10**9  # the default cycle limit of a call, unless the contract's own is lower
ID_BYTES: Final = 16
"""The size of the short ids that contracts use: the first bytes of a NodeId or of a contract's id."""

NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,31}")


def _require_name(name: str, field: str) -> None:
    if NAME.fullmatch(name) is None:
        raise InvalidField(
            f"{name[:80]!r} is not a valid name in a contract",
            field=field,
            limit="a letter or _, then letters, digits and _, 32 in all",
        )


class Parameter(Part, frozen=True):
    """A function's parameter. `int` is a signed 64-bit number. `bytes` are passed as an address in memory."""

    name: Word
    kind: Literal["int", "bytes"]

    def __post_init__(self) -> None:
        """`name` matches `[A-Za-z_][A-Za-z0-9_]{0,31}`."""
        _require_name(self.name, "parameters")


class FunctionSignature(Part, frozen=True):
    """A function that may be called from outside."""

    name: Word
    parameters: Annotated[tuple[Parameter, ...], msgspec.Meta(max_length=PARAMETERS_MAX)]

    def __post_init__(self) -> None:
        """`name` matches `[A-Za-z_][A-Za-z0-9_]{0,31}`. No two parameters have the same name."""
        _require_name(self.name, "functions")
        names = [parameter.name for parameter in self.parameters]
        if len(set(names)) != len(names):
            raise InvalidField(f"the function {self.name} has one parameter name twice", field="parameters")


class Contract(Value, frozen=True, tag="contract"):
    """What a contract declares in its binary (bytecode) or in its section `quorate.contract` (WASM). An executor
    refuses a program whose declaration differs from this value. `state` is the key of the initial state. One cycle of a
    WASM contract is one unit of fuel."""

    kind: Literal["bytecode", "wasm"]
    program: Hash
    size_bytes: Count
    wasm_tier: Literal["none", "light", "full"]
    max_memory_bytes: Count
    max_cycles: Count
    max_state_bytes: Count
    state: Hash
    functions: Annotated[tuple[FunctionSignature, ...], msgspec.Meta(min_length=1, max_length=FUNCTIONS_MAX)]

    def __post_init__(self) -> None:
        """`wasm_tier` is `none` for bytecode, and only then. Size and cycles are at least 1. Size, memory, cycles and
        state are within the limits of docs/spec/bytecode.md or contract-wasm.md. `functions` is sorted by name, each
        name once."""
        wasm = self.requires_wasm
        if wasm == (self.wasm_tier == "none"):
            raise InvalidField(
                f"the WebAssembly tier {self.wasm_tier} does not match the contract's format",
                field="wasm_tier",
                limit="none for bytecode; light or full for WebAssembly",
            )
        tier_memory, tier_cycles, _ = TIER_LIMITS.get(self.wasm_tier, (BYTECODE_MEMORY_MAX, AMOUNT_MAX, 0))
        bounds = {
            "size_bytes": (1, CONTRACT_BYTES_MAX if wasm else BYTECODE_BYTES_MAX),
            "max_memory_bytes": (0, tier_memory),
            "max_cycles": (1, tier_cycles),
            "max_state_bytes": (0, CONTRACT_STATE_MAX),
        }
        for name, (low, high) in bounds.items():
            if not low <= getattr(self, name) <= high:
                raise InvalidField(
                    f"the contract's limit {getattr(self, name)} is out of range",
                    field=name,
                    limit=f"{low} to {high}",
                )
        names = [function.name for function in self.functions]
        if names != sorted(set(names)):
            raise InvalidField(
                "the contract's functions are not sorted by name, or two have the same name", field="functions"
            )

    @property
    def cycles_by_default(self) -> int:
        """The default cycle limit of a call. Every provider that runs the contract's calls must offer this many."""
        return min(self.max_cycles, CALL_CYCLES)

    @property
    def requires_wasm(self) -> bool:
        """Whether the contract needs a WebAssembly engine, which, unlike the bytecode machine, some devices lack."""
        return self.kind == "wasm"

    def called(self, function: str = "") -> Program:
        """Return the `Program` of a job that calls `function` of the deployed contract, by default the first one."""
        return Program(
            kind=self.kind,
            digest=self.program,
            size_bytes=self.size_bytes,
            profile="contract",
            entry=function or self.functions[0].name,
            wasm_tier=self.wasm_tier,
            dependencies=(),
            given=(),
        )

    def applied(self, function: str) -> Program:
        """Return the `Program` of a job that runs `function` without a deployment. The job's input is a
        `CallArguments`, and its standard output is a `CallOutcome`."""
        return msgspec.structs.replace(self.called(function), profile="pure")


class Deployment(Value, frozen=True, tag="deployment"):
    """The deployment of a contract, signed by `deployer`. `proof` is the proof method of every call. The caller may not
    choose it, because a call can move other people's money. The nonce gives equal contracts different ids."""

    network: Hash
    deployer: Node
    contract: Contract
    proof: Proof
    nonce: Bytes32


class GenesisContract(Part, frozen=True):
    """A contract and its current state, migrated from a network of release 0.1.0. It keeps its old id, `contract`. That
    id is not the digest of `deployment`, because deployments of that release had no `proof` field."""

    contract: Hash
    deployment: Deployment
    state: Hash
    version: Count
    balance_micro: Micro
