"""The entry point for creating and verifying STARK proofs of bytecode runs.

A proof system is one WebAssembly file, identified by its digest, that contains a tracer (which runs the bytecode and
records each step), a prover and a verifier.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping
from functools import cache, cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from quorate import errors
from quorate.crypto.digests import blob_digest, value_digest
from quorate.language import binary
from quorate.language.arguments import place_arguments
from quorate.language.host import Argument, Call
from quorate.language.opcodes import Trap
from quorate.language.proof_advice import JobAdvice
from quorate.language.verify import load
from quorate.model.contracts.stark import (
    CLASSES,
    PROOF_BYTES_MAX,
    StarkArgument,
    StarkProof,
    StarkStatement,
    TableClass,
)
from quorate.model.units import MIB, Digest
from quorate.verify.stark import statements, wire
from quorate.verify.stark.limits import ProverLimits
from quorate.verify.stark.provable_functions import find_export, require_provable
from quorate.verify.stark.wire import WireField, WireRefusal

if TYPE_CHECKING:
    from quorate.verify.stark.wasmtime_sandbox import Sandbox

FILE: Final = Path(__file__).with_name("stark.wasm")
EARLIER: Final = FILE.with_name("earlier")
"""The directory with the proof systems of earlier releases, as `<digest>.wasm`."""
FILE_BYTES_MAX: Final = 2_000_000
SANDBOX_HIDDEN_ROWS_MAX: Final = 65_536
"""Hiding takes four times the memory, and WebAssembly has only 4 GiB. So a larger class needs the native prover."""
LARGEST_PROOF_MEMORY_BYTES: Final = 7168 * MIB
SALT_BYTES: Final = 32
VERIFY_FUEL: Final = 40_000_000_000
VERIFY_MEMORY_BYTES: Final = 1024 * MIB
"""The verifier's limits are part of the protocol, because a ledger must reject the same proofs on every machine."""
_RUN_FUEL: Final = 200_000_000_000
_RUN_MEMORY_BYTES: Final = 2048 * MIB
_WIDEST_LIMITS: Final = ProverLimits()
_LARGE_LIMITS: Final = ProverLimits(memory_bytes=2 * LARGEST_PROOF_MEMORY_BYTES)  # it reserves more than it touches
_SHORTER: Final = JobAdvice("prove a shorter run")
_REFUTATIONS: Final = {
    "program": ("program", "the bytecode loader rejects the program"),
    "opcode": ("function", "the function can reach an instruction that cannot be proved"),
    "arguments": ("arguments", "the arguments do not fit into the program's memory"),
    "too_long": ("rows", "the program and its arguments do not fit a table with this number of rows"),
    "claim": ("statement", "no run of this function can end as the statement claims"),
}


class Hidden(NamedTuple):
    """The names of the parameters whose arguments a proof must hide. `salt` is 32 random bytes, and is secret too."""

    names: Collection[str]
    salt: bytes


class ProofTerms(NamedTuple):
    """The values that a proof is bound to, and the arguments that it hides.

    `purpose` is the digest of a job, a clause or a challenge. `nonce` has 32 bytes. `rows` is the size of the trace
    table (its `TableClass`), by default the smallest that fits. The size is public, so set it explicitly if the length
    of a run depends on a secret.
    """

    purpose: Digest
    nonce: bytes
    hidden: Hidden | None = None
    rows: int | None = None


class TracedRun(NamedTuple):
    """The outcome of a traced run. `pc` and `cycles` are None if an argument is hidden.

    `rows` is the smallest table size that fits, or None if the run is too long for every size.
    """

    trap: Trap
    code: int
    results: tuple[int, ...]
    pc: int | None
    cycles: int | None
    steps: int
    rows: TableClass | None


class ClassSoundness(NamedTuple):
    """The proven soundness in `bits` of one table size, with the largest program."""

    rows: int
    hidden: bool
    bits: int


class ProofSystem:
    """A tracer, a prover and a verifier, in one WebAssembly file. An instance is thread-safe.

    The file is compiled at its first use, which may raise MalformedModule or ForbiddenImport for a third party's file.
    """

    def __init__(self, file: bytes) -> None:
        self.file = file
        self.digest = blob_digest(file)

    @classmethod
    def of(cls, file: bytes) -> ProofSystem:
        """Return the proof system in the WebAssembly module `file`. Raises TooLarge or NotWasm.

        Any file runs without imports and within limits, but compiling it has no time limit. A third party's file may
        also declare every proof valid. So take its digest from a source that you trust, such as the genesis.
        """
        if len(file) > FILE_BYTES_MAX:
            raise errors.TooLarge(
                f"the verifier file has {len(file)} bytes, which is too large",
                field="verifier",
                limit=f"{FILE_BYTES_MAX} bytes",
            )
        if not file.startswith(b"\0asm"):
            raise errors.NotWasm("the verifier file is not a WebAssembly module", field="verifier")
        return find_released_system(blob_digest(file)) or cls(file)

    @cached_property
    def sandbox(self) -> Sandbox:
        """The wasmtime sandbox that runs this proof system's WebAssembly module, created at its first use."""
        from quorate.verify.stark.wasmtime_sandbox import Sandbox  # imported late: the digest needs no wasmtime

        return Sandbox(self.file, self.digest)

    @cached_property
    def sources(self) -> bytes:
        """The digest of the sources that the file was built from."""
        return self.ask("about")[0]

    @cached_property
    def has_native_prover(self) -> bool:
        """Whether a native prover from the same sources is installed."""
        from quorate.verify.stark import native

        return native.is_built_from(self.sources)

    def soundness(self) -> list[ClassSoundness]:
        """Return the proven security level, in bits, for each size of proof, with and without hidden arguments."""
        found = wire.decode_cells(self.ask("soundness")[0])
        return [ClassSoundness(found[at], bool(found[at + 1]), found[at + 2]) for at in range(0, len(found), 3)]

    def tables(self) -> str:
        """Return the STARK's trace tables and their constraints as text, as in `docs/spec/stark-tables.txt`."""
        return self.ask("tables")[0].decode()

    def commit(self, values: Mapping[str, Argument], salt: bytes) -> bytes:
        """Return the salted hash that represents the hidden arguments in a proof. It does not depend on any program.

        `values` has the arguments by parameter name, and `salt` is 32 secret bytes. Raises WrongArguments or
        InvalidField.
        """
        if not 1 <= len(values) <= binary.PARAMETERS_MAX:
            raise errors.WrongArguments(
                f"a commitment cannot hold {len(values)} values as the hidden arguments of a proof",
                field="hidden",
                limit=f"1 to {binary.PARAMETERS_MAX}",
            )
        for name in values:
            if not binary.NAME.fullmatch(name.encode(errors="replace")):
                raise errors.WrongArguments(
                    f"{name!r} is not a valid parameter name", field="hidden", limit="32 letters"
                )
        return self.ask("commit", *wire.secret_fields(values, _require_32_bytes("salt", salt)))[0]

    def run(self, program: bytes, call: Call, hidden: Hidden | None = None, *, fuel: int = _RUN_FUEL) -> TracedRun:
        """Trace a call of the bytecode `program` without proving it, and return how it ended.

        `fuel` limits the tracer's own work. Raises BadContract, UnknownFunction, WrongArguments or NotProvable, and
        ProofTooLong if the tracer gives up. `hidden` names the arguments that a proof would keep secret.
        """
        arguments, secrets = _split_arguments(program, call, hidden)
        return self._run(program, call, arguments, secrets, fuel)

    def statement(self, program: bytes, call: Call, terms: ProofTerms) -> StarkStatement:
        """Run a call of the bytecode `program`, and return what a proof of it would state, without proving it.

        Raises the same errors as `run`, and ProofTooLong if the run is too long to prove.
        """
        arguments, secrets = _split_arguments(program, call, terms.hidden)
        return self._build_statement(program, call, terms, arguments, secrets)

    def prove(self, program: bytes, call: Call, terms: ProofTerms, limits: ProverLimits = _WIDEST_LIMITS) -> StarkProof:
        """Run a call of the bytecode `program`, and return a proof of how it ended, even if that is a trap.

        Raises the same errors as `statement`, and WorldError if the prover crashes. Reaching one of the `limits` raises
        RunTimeout, Interrupted, or UnsupportedMachine with the field `memory`.
        """
        arguments, secrets = _split_arguments(program, call, terms.hidden)
        statement = self._build_statement(program, call, terms, arguments, secrets)
        self.require_prover(statement.rows, hidden=bool(secrets.values), limits=limits)
        if limits == _WIDEST_LIMITS and secrets.values and statement.rows > SANDBOX_HIDDEN_ROWS_MAX:
            limits = _LARGE_LIMITS
        fields = ["prove", *wire.statement_fields(program, statement), value_digest(statement), *secrets.fields()]
        return StarkProof(statement, self.request_proof(*fields, os.urandom(32), limits=limits))

    def require_prover(self, rows: int, *, hidden: bool, limits: ProverLimits = _WIDEST_LIMITS) -> None:
        """Raise UnsupportedMachine if this machine cannot make a proof of that size."""
        if not hidden or rows <= SANDBOX_HIDDEN_ROWS_MAX:
            return
        needs = f"a proof of {rows:,} rows with hidden values needs"
        shorter = f"prove a run of at most {SANDBOX_HIDDEN_ROWS_MAX:,} rows"
        if not (limits.native and self.has_native_prover):
            fix = f"build it with `make prover` in a clone of Quorate, which needs rustup; or {shorter}"
            raise errors.UnsupportedMachine(f"{needs} the native prover", field="prover", fix=fix)
        if os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") < LARGEST_PROOF_MEMORY_BYTES:
            limit = f"{LARGEST_PROOF_MEMORY_BYTES // MIB} MiB"
            raise errors.UnsupportedMachine(f"{needs} more memory", field="memory", limit=limit, fix=shorter)

    def run_prover(self, request: bytes, limits: ProverLimits = _WIDEST_LIMITS) -> bytes:
        """Send an encoded request to the fastest available prover, and return its encoded response.

        Raises WireRefusal, RunTimeout or Interrupted.
        """
        if not (limits.native and self.has_native_prover):
            return self.sandbox.run_interruptible(request, limits)
        from quorate.verify.stark import native

        return native.run_native_prover(request, limits)

    def verify(self, program: bytes, proof: StarkProof, fuel: int = VERIFY_FUEL) -> None:
        """Verify that `proof` proves its statement about `program`, within `fuel`. Raises BadProof otherwise.

        The caller must check that this is the statement it wants, with `statements.require_same`. The result is the
        same on every machine, except that too little memory raises UnsupportedMachine.
        """
        statement = proof.statement
        if len(proof.proof) > PROOF_BYTES_MAX:
            raise errors.BadProof(
                f"the proof has {len(proof.proof)} bytes, which is too large",
                field="proof",
                limit=f"{PROOF_BYTES_MAX} bytes",
            )
        statements.require_canonical(statement)
        if statement.verifier != self.digest:
            message = (
                f"the proof is for the proof system {statement.verifier.hex()}, but this one is {self.digest.hex()}"
            )
            raise errors.BadProof(message, field="verifier", fix="verify it with the file of that proof system")
        statements.require_same(statement, program=binary.address_of(program))
        require_declared(statement, program)
        fields = ["verify", *wire.statement_fields(program, statement), value_digest(statement), proof.proof]
        try:
            self.request_verification(*fields, fuel=fuel)
        except WireRefusal as refusal:
            field, message = _REFUTATIONS.get(refusal.name, ("proof", _describe_invalid_proof(refusal.detail)))
            raise errors.BadProof(message, field=field) from None

    def request_verification(self, *fields: WireField, fuel: int) -> None:
        """Send the operation and arguments in `fields` to the verifier, and raise WireRefusal if it rejects the
        proof."""
        wire.decode_response(self.sandbox.run_metered(wire.encode_request(fields), fuel, VERIFY_MEMORY_BYTES)[0])

    def request_proof(self, *fields: WireField, limits: ProverLimits = _WIDEST_LIMITS) -> bytes:
        """Send a request to the STARK prover, and return the proof. `fields` are the operation and its arguments.

        Raises a QuorateError if the prover fails, or exceeds the time or the memory in `limits`.
        """
        try:
            return wire.decode_response(self.run_prover(wire.encode_request(fields), limits))[0]
        except WireRefusal as refusal:
            raise _convert_refusal(refusal, limits.memory_bytes) from None

    def ask(self, *fields: WireField, fuel: int = _RUN_FUEL) -> list[bytes]:
        """Run an operation of the proof system that neither proves nor verifies, and return the fields of its response.

        `fields` are the operation and its arguments, and `fuel` limits the work. Raises a QuorateError if it fails.
        """
        try:
            return wire.decode_response(
                self.sandbox.run_metered(wire.encode_request(fields), fuel, _RUN_MEMORY_BYTES)[0]
            )
        except WireRefusal as refusal:
            raise _convert_refusal(refusal, _RUN_MEMORY_BYTES) from None

    def _run(
        self, program: bytes, call: Call, arguments: tuple[StarkArgument, ...], secrets: _Secrets, fuel: int = _RUN_FUEL
    ) -> TracedRun:
        """Trace a call whose arguments are already split into their public form and the hidden values."""
        fields = wire.call_fields(program, call.function, arguments, call.cycles_max)
        return decode_traced_run(self.ask("run", *fields, *secrets.fields(), fuel=fuel))

    def _build_statement(
        self, program: bytes, call: Call, terms: ProofTerms, arguments: tuple[StarkArgument, ...], secrets: _Secrets
    ) -> StarkStatement:
        """Run a call of the bytecode `program`, and return the statement that a proof of the run makes."""
        run = self._run(program, call, arguments, secrets)
        return StarkStatement(
            verifier=self.digest,
            program=Digest(binary.address_of(program)),
            function=call.function,
            arguments=arguments,
            commitment=self.commit(secrets.values, secrets.salt) if secrets.values else None,
            trap=int(run.trap),
            code=run.code,
            results=run.results,
            pc=run.pc,
            cycles=run.cycles,
            cycles_max=call.cycles_max,
            purpose=Digest(_require_32_bytes("purpose", terms.purpose)),
            nonce=_require_32_bytes("nonce", terms.nonce),
            rows=_choose_table_class(run, terms.rows),
            maturity="beta",
        )


@cache
def shipped() -> ProofSystem:
    """Return the proof system of this release of Quorate."""
    return ProofSystem(FILE.read_bytes())


@cache
def earlier() -> tuple[ProofSystem, ...]:
    """Return the proof systems of earlier releases. Each is identified by its content, not by its file name."""
    return tuple(ProofSystem(path.read_bytes()) for path in sorted(EARLIER.glob("*.wasm")))


def find_released_system(digest: bytes | None) -> ProofSystem | None:
    """Return the proof system with this digest if this release or an earlier one shipped it, or else None."""
    if digest == shipped().digest:
        return shipped()
    return next((system for system in earlier() if system.digest == digest), None)


def require_declared(statement: StarkStatement, program: bytes) -> binary.Binary:
    """Decode the program, and check that it exports the statement's function with matching parameters.

    Returns the decoded program. Raises BadProof.
    """
    try:
        decoded = binary.decode(program)
        statements.require_matching_arguments(statement, find_export(decoded, statement.function))
    except (errors.BadContract, errors.UnknownFunction) as error:
        field = "program" if isinstance(error, errors.BadContract) else "function"
        raise errors.BadProof(error.message, field=field) from None
    return decoded


def decode_traced_run(fields: list[bytes]) -> TracedRun:
    """Return how a bytecode run ended, from the fields of the proof system's response to a `run` request."""
    (trap,), (code,), results, path, (steps,), (rows,) = map(wire.decode_cells, fields)
    pc, cycles = path or (None, None)
    return TracedRun(trap=Trap(trap), code=code, results=results, pc=pc, cycles=cycles, steps=steps, rows=rows or None)


class _Secrets(NamedTuple):
    """The hidden arguments by parameter name, and the salt of their commitment."""

    values: dict[str, Argument]
    salt: bytes

    def fields(self) -> list[WireField]:
        """Return the salt and the hidden arguments as fields of a request to the prover."""
        return wire.secret_fields(self.values, self.salt)


def _split_arguments(program: bytes, call: Call, hidden: Hidden | None) -> tuple[tuple[StarkArgument, ...], _Secrets]:
    """Split the arguments of a call into their public form and the secret values.

    They are checked with the reference interpreter's functions, whose errors are clearer than the proof system's.
    `program` is the bytecode, and `hidden` names the arguments that the proof must keep secret.
    """
    contract = load(program)
    names = hidden.names if hidden else ()
    require_provable(contract, call.function)
    arguments = statements.build_arguments(find_export(contract.binary, call.function), call.arguments, names)
    place_arguments(call.arguments, contract.binary.reserved, contract.binary.max_memory)
    values = {
        argument.name: value
        for argument, value in zip(arguments, call.arguments, strict=True)
        if argument.value is None
    }
    return arguments, _Secrets(values, _require_32_bytes("salt", hidden.salt) if hidden else bytes(SALT_BYTES))


def _require_32_bytes(field: str, value: bytes) -> bytes:
    """Return `value`, or raise InvalidField for `field` unless it has exactly 32 bytes."""
    if len(value) != 32:
        raise errors.InvalidField(
            f"the {field} has {len(value)} bytes, which is the wrong size for a STARK proof",
            field=field,
            limit="exactly 32 bytes",
        )
    return value


def _choose_table_class(run: TracedRun, wanted: int | None) -> TableClass:
    """Return the number of table rows for a proof: `wanted` if it is given, or else the smallest that fits the run.

    Raises InvalidField for an unsupported size, and ProofTooLong if the run does not fit.
    """
    if wanted is not None and wanted not in CLASSES:
        raise errors.InvalidField(
            f"a proof cannot have a table of {wanted} rows",
            field="rows",
            limit=f"one of {', '.join(map(str, CLASSES))}",
        )
    if run.rows is None:
        length = "has not ended at its limit of cycles" if run.trap == Trap.OUT_OF_CYCLES else f"has {run.steps} steps"
        message = f"the run {length}, and does not fit the largest tables"
        raise errors.ProofTooLong(message, field="rows", limit=f"{CLASSES[-1]} rows", fix=_SHORTER)
    if wanted is not None and wanted < run.rows:
        raise errors.ProofTooLong(
            f"the run needs a table of {run.rows} rows to be proved, which is more than the requested size of the "
            "proof",
            field="rows",
            limit=f"{wanted}",
            fix="allow more rows",
        )
    return wanted or run.rows


def _describe_invalid_proof(reason: str) -> str:
    """Return the message for a proof that the verifier rejected for `reason`, without the library's internal
    details."""
    return (
        "the proof is invalid" if reason.startswith("the proof does not hold") else f"the proof is invalid ({reason})"
    )


def _convert_refusal(refusal: WireRefusal, memory_bytes: int) -> errors.QuorateError:
    """Return the error that users see for a failed request whose memory limit was `memory_bytes`."""
    if refusal.name in ("too_long", "fuel"):
        message = "the run or its program does not fit the largest tables"
        return errors.ProofTooLong(message, field="rows", limit=f"{CLASSES[-1]} rows", fix=_SHORTER)
    if refusal.name == "memory":
        limit = f"{memory_bytes // MIB} MiB"
        return errors.UnsupportedMachine("the prover ran out of memory", field="memory", limit=limit, fix=_SHORTER)
    return errors.WorldError(f"the proof system failed: {refusal.detail or refusal.name}", field="proof")
