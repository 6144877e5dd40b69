"""A proof system is one WebAssembly file with tracer, prover and verifier. Its digest is its name. Start here."""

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
from quorate.language.verify import load
from quorate.model.stark import CLASSES, PROOF_BYTES_MAX, StarkArgument, StarkProof, StarkStatement, TableClass
from quorate.model.units import MIB, Digest
from quorate.verify.stark import statements, wire
from quorate.verify.stark.limits import ProverLimits
from quorate.verify.stark.provable_functions import export_of, require_provable
from quorate.verify.stark.wire import WireField, WireRefusal

if TYPE_CHECKING:
    from quorate.verify.stark.wasmtime_sandbox import Sandbox

FILE: Final = Path(__file__).with_name("stark.wasm")
EARLIER: Final = FILE.with_name("earlier")
"""Has each released file that `FILE` has replaced, as `<digest>.wasm`."""
FILE_BYTES_MAX: Final = 2_000_000
HIDDEN_ROWS_MAX: Final = 65_536
SALT_BYTES: Final = 32
VERIFY_FUEL: Final = 40_000_000_000
VERIFY_MEMORY_BYTES: Final = 1024 * MIB
"""Fuel and memory are part of the protocol: a ledger must refuse the same proofs on every machine."""
_RUN_FUEL: Final = 200_000_000_000
_RUN_MEMORY_BYTES: Final = 2048 * MIB
_WIDEST_LIMITS: Final = ProverLimits()
_SHORTER: Final = "prove a shorter run, or run it as a job with --proof quorum"
_REFUTATIONS: Final = {
    "program": ("program", "the loader refuses it"),
    "opcode": ("function", "it can reach an instruction that has no proof"),
    "arguments": ("arguments", "they do not fit the memory of the program"),
    "too_long": ("rows", "program and arguments do not fit this class"),
    "claim": ("statement", "no run of this function can end like this"),
}


class Hidden(NamedTuple):
    """The parameters whose arguments a proof must not tell. `salt` is 32 random bytes, and as secret as they are."""

    names: Collection[str]
    salt: bytes


class ProofTerms(NamedTuple):
    """`purpose` is the digest of a job, a clause or a challenge. `nonce` has 32 bytes. Without `rows`, the proof has
    the least class that fits. The class is public, so choose one if the length of a run depends on a secret."""

    purpose: Digest
    nonce: bytes
    hidden: Hidden | None = None
    rows: int | None = None


class TracedRun(NamedTuple):
    """How a run ended. `pc` and `cycles` are None if an argument is hidden. `rows` is the least class that fits, or
    None if the run is too long for all."""

    trap: Trap
    code: int
    results: tuple[int, ...]
    pc: int | None
    cycles: int | None
    steps: int
    rows: TableClass | None


class ClassSoundness(NamedTuple):
    """The proven soundness of one class, with the largest program."""

    rows: int
    hidden: bool
    bits: int


class ProofSystem:
    """Threads may share one. The file is compiled at its first use, which may raise MalformedModule or ForbiddenImport
    for a file that is not ours."""

    def __init__(self, file: bytes) -> None:
        self.file = file
        self.digest = blob_digest(file)

    @classmethod
    def of(cls, file: bytes) -> ProofSystem:
        """Any file runs without imports and within limits, but compiling it has no limit of time. A stranger's file may
        also call every proof valid. So take its digest from a source that you trust, such as the genesis.
        Raises TooLarge or NotWasm."""
        if len(file) > FILE_BYTES_MAX:
            raise errors.TooLarge(f"{len(file)} bytes", field="verifier", limit=f"{FILE_BYTES_MAX} bytes")
        if not file.startswith(b"\0asm"):
            raise errors.NotWasm("not a WebAssembly module", field="verifier")
        return released(blob_digest(file)) or cls(file)

    @cached_property
    def sandbox(self) -> Sandbox:
        from quorate.verify.stark.wasmtime_sandbox import Sandbox  # who needs only the digest loads no wasmtime

        return Sandbox(self.file, self.digest)

    @cached_property
    def sources(self) -> bytes:
        """The digest of the sources that the file was built from."""
        return self.ask("about")[0]

    @cached_property
    def has_native_prover(self) -> bool:
        from quorate.verify.stark import native

        return native.is_built_from(self.sources)

    def soundness(self) -> list[ClassSoundness]:
        found = wire.cells_in(self.ask("soundness")[0])
        return [ClassSoundness(found[at], bool(found[at + 1]), found[at + 2]) for at in range(0, len(found), 3)]

    def tables(self) -> str:
        """All tables with their rules, as in `docs/spec/stark-tables.txt`."""
        return self.ask("tables")[0].decode()

    def commit(self, values: Mapping[str, Argument], salt: bytes) -> bytes:
        """The commitment to hidden arguments, each under the name of its parameter. It depends on no program."""
        if not 1 <= len(values) <= binary.PARAMETERS_MAX:
            raise errors.WrongArguments(f"{len(values)} values", field="hidden", limit=f"1 to {binary.PARAMETERS_MAX}")
        for name in values:
            if not binary.NAME.fullmatch(name.encode(errors="replace")):
                raise errors.WrongArguments(f"{name!r} cannot name a parameter", field="hidden", limit="32 letters")
        return self.ask("commit", *wire.secret_fields(values, _of_32_bytes("salt", salt)))[0]

    def run(self, program: bytes, call: Call, hidden: Hidden | None = None, *, fuel: int = _RUN_FUEL) -> TracedRun:
        """Runs the tracer, and proves nothing. Raises BadContract, UnknownFunction, WrongArguments or NotProvable, and
        ProofTooLong if the tracer gives up."""
        return self._run(program, call, *_split(program, call, hidden), fuel)

    def statement(self, program: bytes, call: Call, terms: ProofTerms) -> StarkStatement:
        """What `prove` would prove. Raises like `run`, and ProofTooLong if the run does not fit."""
        return self._statement(program, call, terms, *_split(program, call, terms.hidden))

    def prove(self, program: bytes, call: Call, terms: ProofTerms, limits: ProverLimits = _WIDEST_LIMITS) -> StarkProof:
        """A trap is proved like any other end. Raises like `statement`. At its limits it raises RunTimeout,
        Interrupted, or UnsupportedMachine with the field `memory`. A prover that dies is a WorldError."""
        arguments, secrets = _split(program, call, terms.hidden)
        statement = self._statement(program, call, terms, arguments, secrets)
        fields = ["prove", *wire.statement_fields(program, statement), value_digest(statement), *secrets.fields()]
        return StarkProof(statement, self.proved(*fields, os.urandom(32), limits=limits))

    def prover_answer(self, request: bytes, limits: ProverLimits = _WIDEST_LIMITS) -> bytes:
        """The raw answer of the fastest prover at hand. Raises WireRefusal, RunTimeout or Interrupted."""
        if not (limits.native and self.has_native_prover):
            return self.sandbox.stoppable(request, limits)
        from quorate.verify.stark import native

        return native.native_answer(request, limits)

    def verify(self, program: bytes, proof: StarkProof, fuel: int = VERIFY_FUEL) -> None:
        """Raises BadProof unless `proof` proves its statement about `program`. Whether that is the statement that the
        caller wants, is for him to check: `statements.require_same`. The answer is the same on every machine; one
        that lacks the memory raises UnsupportedMachine."""
        statement = proof.statement
        if len(proof.proof) > PROOF_BYTES_MAX:
            raise errors.BadProof(f"{len(proof.proof)} bytes", field="proof", limit=f"{PROOF_BYTES_MAX} bytes")
        statements.require_canonical(statement)
        if statement.verifier != self.digest:
            said = f"the proof is for the proof system {statement.verifier.hex()}, and this is {self.digest.hex()}"
            raise errors.BadProof(said, field="verifier", fix="check it with that file")
        statements.require_same(statement, program=binary.address_of(program))
        require_declared(statement, program)
        fields = ["verify", *wire.statement_fields(program, statement), value_digest(statement), proof.proof]
        try:
            self.checked(*fields, fuel=fuel)
        except WireRefusal as refusal:
            field, said = _REFUTATIONS.get(refusal.name, ("proof", _plainly(refusal.detail)))
            raise errors.BadProof(said, field=field) from None

    def checked(self, *fields: WireField, fuel: int) -> None:
        """A request that verifies, within the limits of the protocol. Raises WireRefusal."""
        wire.fields_in(self.sandbox.metered(wire.request_of(fields), fuel, VERIFY_MEMORY_BYTES)[0])

    def proved(self, *fields: WireField, limits: ProverLimits = _WIDEST_LIMITS) -> bytes:
        """The proof that a request makes."""
        try:
            return wire.fields_in(self.prover_answer(wire.request_of(fields), limits))[0]
        except WireRefusal as refusal:
            raise _failure(refusal, limits.memory_bytes) from None

    def ask(self, *fields: WireField, fuel: int = _RUN_FUEL) -> list[bytes]:
        """The answer to any other request."""
        try:
            return wire.fields_in(self.sandbox.metered(wire.request_of(fields), fuel, _RUN_MEMORY_BYTES)[0])
        except WireRefusal as refusal:
            raise _failure(refusal, _RUN_MEMORY_BYTES) from None

    def _run(
        self, program: bytes, call: Call, arguments: tuple[StarkArgument, ...], secrets: _Secrets, fuel: int = _RUN_FUEL
    ) -> TracedRun:
        asked = wire.call_fields(program, call.function, arguments, call.cycles_max)
        return traced_run_in(self.ask("run", *asked, *secrets.fields(), fuel=fuel))

    def _statement(
        self, program: bytes, call: Call, terms: ProofTerms, arguments: tuple[StarkArgument, ...], secrets: _Secrets
    ) -> StarkStatement:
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
            purpose=Digest(_of_32_bytes("purpose", terms.purpose)),
            nonce=_of_32_bytes("nonce", terms.nonce),
            rows=_class_of(run, terms.rows, hidden=bool(secrets.values)),
            maturity="beta",
        )


@cache
def shipped() -> ProofSystem:
    """The proof system of this version of Quorate."""
    return ProofSystem(FILE.read_bytes())


@cache
def earlier() -> tuple[ProofSystem, ...]:
    """Those of earlier releases. Each is known by its content, whatever its file is called."""
    return tuple(ProofSystem(path.read_bytes()) for path in sorted(EARLIER.glob("*.wasm")))


def released(digest: bytes | None) -> ProofSystem | None:
    """The proof system with this digest, if this release or an earlier one has shipped it."""
    if digest == shipped().digest:
        return shipped()
    return next((system for system in earlier() if system.digest == digest), None)


def require_declared(statement: StarkStatement, program: bytes) -> binary.Binary:
    """The decoded program. Raises BadProof unless it exports the function, with these names and kinds of arguments."""
    try:
        decoded = binary.decode(program)
        statements.require_fit(statement, export_of(decoded, statement.function))
    except (errors.BadContract, errors.UnknownFunction) as fault:
        field = "program" if isinstance(fault, errors.BadContract) else "function"
        raise errors.BadProof(fault.message, field=field) from None
    return decoded


def traced_run_in(fields: list[bytes]) -> TracedRun:
    """Reads the answer to `run`."""
    (trap,), (code,), results, path, (steps,), (rows,) = map(wire.cells_in, fields)
    pc, cycles = path or (None, None)
    return TracedRun(Trap(trap), code, results, pc, cycles, steps, rows or None)


class _Secrets(NamedTuple):
    values: dict[str, Argument]
    salt: bytes

    def fields(self) -> list[WireField]:
        return wire.secret_fields(self.values, self.salt)


def _split(program: bytes, call: Call, hidden: Hidden | None) -> tuple[tuple[StarkArgument, ...], _Secrets]:
    """The arguments as everybody sees them, and the rest. The checks are those of the reference, which words them
    better than the proof system could."""
    contract, names = load(program), hidden.names if hidden else ()
    require_provable(contract, call.function)
    arguments = statements.arguments_of(export_of(contract.binary, call.function), call.arguments, names)
    place_arguments(call.arguments, contract.binary.reserved, contract.binary.max_memory)
    values = {one.name: value for one, value in zip(arguments, call.arguments, strict=True) if one.value is None}
    return arguments, _Secrets(values, _of_32_bytes("salt", hidden.salt) if hidden else bytes(SALT_BYTES))


def _of_32_bytes(field: str, value: bytes) -> bytes:
    if len(value) != 32:
        raise errors.InvalidField(f"{len(value)} bytes", field=field, limit="exactly 32 bytes")
    return value


def _class_of(run: TracedRun, wanted: int | None, *, hidden: bool) -> TableClass:
    classes = [rows for rows in CLASSES if not hidden or rows <= HIDDEN_ROWS_MAX]
    if wanted is not None and wanted not in classes:
        raise errors.InvalidField(f"{wanted} is no class", field="rows", limit=f"one of {', '.join(map(str, classes))}")
    if run.rows is None:
        said = f"the run has {run.steps} steps, and does not fit the largest tables"
        raise errors.ProofTooLong(said, field="rows", limit=f"{classes[-1]} rows", fix=_SHORTER)
    if wanted is not None and wanted < run.rows:
        raise errors.ProofTooLong(f"the run needs {run.rows}", field="rows", limit=f"{wanted}", fix="allow more rows")
    return wanted or run.rows


def _plainly(fault: str) -> str:
    """What the library says after the colon helps only those who know its code."""
    return "it does not hold" if fault.startswith("the proof does not hold") else f"it does not hold ({fault})"


def _failure(refusal: WireRefusal, memory_bytes: int) -> errors.QuorateError:
    if refusal.name in ("too_long", "fuel"):
        said = "the run or its program does not fit the largest tables"
        return errors.ProofTooLong(said, field="rows", limit=f"{CLASSES[-1]} rows", fix=_SHORTER)
    if refusal.name == "memory":
        limit = f"{memory_bytes // MIB} MiB"
        return errors.UnsupportedMachine("the prover ran out of memory", field="memory", limit=limit, fix=_SHORTER)
    return errors.WorldError(f"the proof system failed: {refusal.detail or refusal.name}", field="proof")
