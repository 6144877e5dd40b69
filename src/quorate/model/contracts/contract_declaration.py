"""The declaration of a WebAssembly contract, in its custom section `quorate.contract`. It lacks the digest and the size
of the module, which a `Contract` also has, because the section is itself part of the module."""

from typing import Annotated, Literal

import msgspec

from quorate.model.contracts.contract import FUNCTIONS_MAX, FunctionSignature
from quorate.model.contracts.contract_call import ARGUMENT_BYTES_MAX
from quorate.model.serialization.codec import Value
from quorate.model.units import KIB, Count, Hash

SCHEDULE = 1


class Declaration(Value, frozen=True, tag="declaration"):
    """`schedule` names the table of prices for host functions, as in a binary. `argument_bytes` is the size of the area
    for bytes arguments. All other fields have the meaning and the limits of those in `Contract`."""

    size_max = 128 * KIB

    schedule: Annotated[int, msgspec.Meta(ge=SCHEDULE, le=SCHEDULE)]
    wasm_tier: Literal["light", "full"]
    max_memory_bytes: Count
    max_cycles: Count
    max_state_bytes: Count
    argument_bytes: Annotated[int, msgspec.Meta(ge=0, le=ARGUMENT_BYTES_MAX)]
    state: Hash
    functions: Annotated[tuple[FunctionSignature, ...], msgspec.Meta(min_length=1, max_length=FUNCTIONS_MAX)]
