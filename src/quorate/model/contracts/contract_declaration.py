"""The declaration of a WebAssembly contract, stored in its custom section `quorate.contract`. Unlike a `Contract`, it
lacks the digest and the size of the module, because the section is itself part of the module."""

from typing import Annotated, Literal

import msgspec

from quorate.model.contracts.contract import FUNCTIONS_MAX, FunctionSignature
from quorate.model.contracts.contract_call import ARGUMENT_BYTES_MAX
from quorate.model.serialization.codec import Value
from quorate.model.units import KIB, Count, Hash

SCHEDULE = 1


class Declaration(Value, frozen=True, tag="declaration"):
    """The contents of the section. `schedule` is the version of the price table for host functions. `argument_bytes` is
    the size of the memory area for bytes arguments. All other fields are as in `Contract`."""

    size_max = 128 * KIB

    schedule: Annotated[int, msgspec.Meta(ge=SCHEDULE, le=SCHEDULE)]
    wasm_tier: Literal["light", "full"]
    max_memory_bytes: Count
    max_cycles: Count
    max_state_bytes: Count
    argument_bytes: Annotated[int, msgspec.Meta(ge=0, le=ARGUMENT_BYTES_MAX)]
    state: Hash
    functions: Annotated[tuple[FunctionSignature, ...], msgspec.Meta(min_length=1, max_length=FUNCTIONS_MAX)]
