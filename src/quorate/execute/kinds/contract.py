"""Contracts, in bytecode or WebAssembly: a job calls one function on a state, and produces a new state.

`execute/contracts/` and `execute/contract_wasm/` run them. `ledger/contracts.py` decides whether a call takes effect.
"""

from __future__ import annotations

import msgspec

from quorate.crypto.digests import blob_digest
from quorate.errors import ContradictoryOptions, InvalidField
from quorate.execute.engine import CONTRACT, PURE, Execution, Task
from quorate.execute.kind import SELF_TEST_LIMITS, Guest, KnownProgram, ProgramKind
from quorate.language.state import ContractState
from quorate.model.contracts.contract import ID_BYTES
from quorate.model.contracts.contract_call import CallOutcome, ContractCall
from quorate.model.job import JobCore
from quorate.model.program import Program
from quorate.model.runs.trap import RunStatus
from quorate.model.runs.workspace import RUN_INPUT
from quorate.model.sentences.sentence_wording import Wording
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import Digest, MicroCredits

CALL_OUTPUT_BYTES_MIN = 1024
"""The minimum output limit of a call, which is enough to report how it failed."""

# (module (memory (export "memory") 1) (func (export "run") (result i64) i64.const 42)), and the section in which it
# declares tier light, one page of memory, 1000 cycles, 64 bytes of state and the function run without parameters
CALLED_WASM = bytes.fromhex(
    "0061736d010000000105016000017e030201000503010001071002066d656d6f727902000372756e00000a06010400422a0b"
    "00cf011071756f726174652e636f6e7472616374aa61760164747970656b6465636c61726174696f6e65737461746558201f"
    "94cbf313b3ce23257a7251ea0fc95a24556ea611e4f8f475e549971baedb02687363686564756c65016966756e6374696f6e"
    "7381a2646e616d656372756e6a706172616d657465727380697761736d5f74696572656c696768746a6d61785f6379636c65"
    "731903e86e617267756d656e745f6279746573006f6d61785f73746174655f62797465731840706d61785f6d656d6f72795f"
    "62797465731a00010000"
)
# .memory 64
# .cycles 1000
# .func run() -> 1
#     PUSH 42
#     RET
CALLED = bytes.fromhex(
    "4d485242010100044000000000000000e80300000000000000000000000003001f94cbf313b3ce23257a7251ea0fc95a2455"
    "6ea611e4f8f475e549971baedb0201000100000000010001000372756e00012a4417dce1a3"
)


def empty_world() -> bytes:
    """Return the context for an undeployed function: an empty state, and zeros for all ids, epoch and balance."""
    from quorate.execute.contracts.outcomes import balances_of, world_of

    state = ContractState()
    call = ContractCall(
        contract=Digest(bytes(32)),
        state=Digest(state.key),
        version=0,
        epoch=0,
        engine="",
        deposit_micro=MicroCredits(0),
        balances=balances_of({bytes(ID_BYTES): 0}),
    )
    return encode(world_of(call, bytes(ID_BYTES), state.encode()))


class ContractKind(ProgramKind):
    """The base of both forms of contract. `known` is a self-test contract whose function `run` returns 42."""

    profiles = (CONTRACT,)
    is_judged = True  # a jury may rerun it in a dispute
    known: bytes

    def is_bare(self, program: Program) -> bool:
        return True

    def trusted(self, program: Program, wording: Wording) -> tuple[str, ...]:
        return (wording["contract"],)

    def self_tests(self) -> tuple[KnownProgram, ...]:
        from quorate.execute.contracts.outcomes import arguments_value

        word = f"{self.word}:{CONTRACT}"
        task = Task(
            id=b"self-test " + word.encode(),
            module=self.known,
            digest=blob_digest(self.known),
            profile=CONTRACT,
            entry="run",
            stdin=encode(arguments_value(())),
            world=empty_world(),
            limits=SELF_TEST_LIMITS,
        )
        return (KnownProgram(word, task, lambda output: decode(output, CallOutcome).results == (42,)),)

    def admit(self, core: JobCore) -> None:
        _require_room_for_outcome(core)

    def blobs(self, core: JobCore) -> dict[str, Digest]:
        assert core.call is not None
        return {"state": core.call.state}

    def task(self, key: bytes, core: JobCore, guest: Guest) -> Task:
        """Build the task of a call. The contract sees the job's requester as the sender."""
        from quorate.execute.contracts.outcomes import world_of

        assert core.call is not None
        world = world_of(core.call, core.sender[:ID_BYTES], guest.blobs["state"])
        return msgspec.structs.replace(super().task(key, core, guest), world=encode(world))

    def left_behind(self, guest: Guest, execution: Execution) -> bytes:
        """Return the state after the call, or b"" if it is unchanged. Raise MalformedBytes if the outcome's changes do
        not produce the state key that it reports."""
        from quorate.execute.contracts.outcomes import next_state

        if execution.status != RunStatus.SUCCESS:
            return b""
        return next_state(ContractState.decode(guest.blobs["state"]), decode(execution.output, CallOutcome))


class BytecodeContractKind(ContractKind):
    word = "bytecode"
    suffix = ".mhb"
    any_engine = True  # result and fuel are the same on every engine
    known = CALLED


class BytecodeFunctionKind(ProgramKind):
    """A function of bytecode that is not deployed. It runs like a call in the `empty_world`, and has no effect."""

    word = "bytecode"
    suffix = ".mhb"
    profiles = (PURE,)
    any_engine = True
    is_judged = True

    def count_sealable(self, program: Program, output_media: str) -> int:
        return len(program.modules)

    def is_bare(self, program: Program) -> bool:
        return True

    def self_tests(self) -> tuple[KnownProgram, ...]:
        """Return no tests, because the self-test of bytecode contracts covers this kind."""
        return ()

    def admit(self, core: JobCore) -> None:
        _require_room_for_outcome(core)

    def require_options(self, core: JobCore) -> None:
        for field, is_given in (
            ("arguments", bool(core.arguments)),
            ("elements", core.is_array),
            ("dependencies", bool(core.program.dependencies)),
            ("input_media", core.input_media == RUN_INPUT),
        ):
            if is_given:
                fix = "omit this option; the input contains the arguments of one call"
                raise ContradictoryOptions("this option cannot be used with a bytecode function", field=field, fix=fix)

    def task(self, key: bytes, core: JobCore, guest: Guest) -> Task:
        return msgspec.structs.replace(super().task(key, core, guest), profile=CONTRACT, world=empty_world())


def _require_room_for_outcome(core: JobCore) -> None:
    if core.limits.output_bytes < CALL_OUTPUT_BYTES_MIN:
        limit = f"at least {CALL_OUTPUT_BYTES_MIN} for a call"
        raise InvalidField(
            f"the output limit of {core.limits.output_bytes} bytes is too low to hold the outcome of a contract call",
            field="output_bytes",
            limit=limit,
        )


class WasmContractKind(ContractKind):
    word = "wasm"
    repeats_crashes = True  # a crashed run can be repeated to find the fuel that it used
    suffix = ".wasm"
    is_module = True
    known = CALLED_WASM
