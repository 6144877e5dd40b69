"""Checks a proof file against what the verifying user expects.

The prover chooses the whole statement: program, function, arguments and cycle limit. A valid proof therefore matters
only as far as the user checks that statement. If the user has not specified the program, an endorsement's issuer or an
unknown proof system, the outcome is `unauthenticated`, as for a receipt that is checked without a network id.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

import msgspec

from quorate import errors
from quorate.client.proofs import programs
from quorate.client.proofs.arguments import NamedValues, value_for
from quorate.client.proofs.programs import BYTECODE_SUFFIX, FileOrBytes, name_of, start_of
from quorate.client.proofs.purposes import NO_PURPOSE, nonce_of, purpose_of
from quorate.errors import BadProof
from quorate.execute.contract_wasm.to_bytecode.mark import is_cut_short
from quorate.files.file_formatting import plural
from quorate.files.proof_files import PROOF_FILE_BYTES_MAX
from quorate.files.saved_text import read_bytes
from quorate.language.binary import Binary, address_of
from quorate.language.opcodes import Trap
from quorate.model.contracts.stark import StarkProof, StarkStatement
from quorate.model.serialization.codec import VERSION, decode, entry_in
from quorate.model.text_encodings import as_utf8
from quorate.model.units import MIB, digest_named
from quorate.verify.stark import statements
from quorate.verify.stark.system import FILE_BYTES_MAX, ProofSystem, find_released_system, require_declared, shipped

if TYPE_CHECKING:
    from quorate.client.proofs.endorsements import ProofEndorsement

_NEIGHBOURS_MAX = 256  # the most files beside a proof that are searched for its program
_LIMITS_OF_THE_MACHINE = (Trap.CALL_DEPTH, Trap.STACK_OVERFLOW, Trap.OUT_OF_CYCLES)


class Expected(msgspec.Struct, frozen=True, kw_only=True):
    """What a proof must state for `verify` to accept it. A field that you omit is not checked: the prover chose it.

    Args:
        function: The name of the function that was run.
        arguments: Arguments, by name, that the proof must show with these values.
        result: The return value (an integer or several), or the name of the trap that ended the run.
        challenge: The challenge that you gave to the prover.
        clause: The clause for which the proof was made, as its file or its digest.
        job: The id of the job for which the proof was made.
        nonce: The nonce of the proof.
        commitment: The commitment to the hidden arguments, in hexadecimal.
        endorsement: The bytes or the path of an endorsement, which must be for the proof's commitment.
        issuer: The id of the party that must have signed the endorsement.
        about: The description that the endorsement must contain.
        verifier: The bytes or the path of the verifier for another version of the proof system.
        verifier_id: The digest of that verifier, from a source that you trust.
    """

    function: str | None = None
    arguments: NamedValues = {}
    result: int | Sequence[int] | str | None = None
    challenge: str | None = None
    clause: FileOrBytes | None = None
    job: str | None = None
    nonce: str | None = None
    commitment: str | None = None
    endorsement: FileOrBytes | None = None
    issuer: str | None = None
    about: str | None = None
    verifier: FileOrBytes | None = None
    verifier_id: str | None = None


class ProofCheck(msgspec.Struct, frozen=True):
    """The result of `verify`. It is true only if `outcome` is `valid`.

    Attributes:
        outcome: `valid`, `unauthenticated` or `invalid`.
        line: A sentence that states what was proved, or why the proof is invalid.
        notes: Caveats. Always show them together with `line`.
        differs: The name of the field that makes the proof invalid, or empty.
        statement: What the proof states. None if it is invalid.
        endorsement: The verified endorsement, if one was expected.
    """

    outcome: Literal["valid", "unauthenticated", "invalid"]
    line: str
    notes: tuple[str, ...] = ()
    differs: str = ""
    statement: StarkStatement | None = None
    endorsement: ProofEndorsement | None = None

    def __bool__(self) -> bool:
        return self.outcome == "valid"

    def __str__(self) -> str:
        return "\n".join([self.line, *self.notes])

    def to_dict(self) -> dict[str, Any]:
        """Return the fields as a dict, with the statement in plain values."""
        fields = msgspec.structs.asdict(self)
        return {**fields, "statement": self.statement and plain_statement(self.statement)}


def plain_statement(statement: StarkStatement) -> dict[str, Any]:
    """Convert a statement for JSON. A hidden argument is None, and `trap` is a name or None."""
    arguments = {argument.name: statements.decode_argument(argument) for argument in statement.arguments}
    trap = Trap(statement.trap).name if statement.trap else None
    return {**msgspec.structs.asdict(statement), "arguments": arguments, "trap": trap}


def verify(proof: FileOrBytes, program: FileOrBytes | None = None, expected: Expected | None = None) -> ProofCheck:
    """Verify a proof, offline.

    A defect in the proof never raises an error; it makes the outcome `invalid`. So does a proof from a newer release,
    and its `line` then specifies what to install.

    Args:
        proof: The bytes or the path of the proof file.
        program: The bytes or the path of the program. Default: its bytecode is looked up beside the proof file.
        expected: What the proof must state. Default: any statement is accepted, so read the returned one.

    Returns:
        The outcome, which is true only if the proof is valid.

    Raises:
        UserError: One of your own arguments is invalid, or a file cannot be read.
    """
    folder = None if isinstance(proof, bytes) else Path(proof)
    try:
        return check_bytes(start_of(proof, "proof", PROOF_FILE_BYTES_MAX), folder, program, expected or Expected())
    except errors.OtherVersion as newer:
        return ProofCheck("invalid", f"not checked: {newer}", differs=newer.field)


def check_bytes(data: bytes, path: Path | None, program: FileOrBytes | None, expected: Expected) -> ProofCheck:
    """Check the proof in `data`, which was read from `path`. Raises OtherVersion for a proof of a newer release."""
    if expected.endorsement is None and (expected.issuer, expected.about) != (None, None):
        field = "about" if expected.issuer is None else "issuer"
        raise errors.ContradictoryOptions(
            f"the expected {field} can only be checked against an endorsement",
            field=field,
            fix="add --endorsement FILE",
        )
    try:
        return _ProofChecker(_decode_proof(data), expected).check(path, program)
    except BadProof as error:
        return ProofCheck("invalid", f"invalid: {error}", differs=error.field)


def _decode_proof(data: bytes) -> StarkProof:
    if len(data) > PROOF_FILE_BYTES_MAX:
        raise BadProof("the file is too large to be a proof", field="file", limit=f"{PROOF_FILE_BYTES_MAX:,} bytes")
    try:
        proof = decode(data, StarkProof)
    except errors.MalformedBytes as error:
        _refuse_newer(data)
        message = ascii(f"{error.field}: {error.message}"[:120])[1:-1]  # escape text from the file
        raise BadProof(f"the file is damaged, or is not a proof ({message})", field="file") from None
    statements.require_canonical(proof.statement)
    return proof


def _refuse_newer(data: bytes) -> None:
    """Raise OtherVersion if an undecodable proof has a newer format version or an unknown proof system."""
    with suppress(errors.MalformedBytes):
        version, statement = entry_in(data, "v"), entry_in(data, "statement")
        if entry_in(data, "type") == "stark_proof" and type(version) is int and version > VERSION:
            raise errors.OtherVersion("a newer release wrote this proof", field="v", fix="install the newest Quorate")
        used = statement.get("verifier") if isinstance(statement, dict) else None
        if isinstance(used, bytes) and len(used) == len(shipped().digest):
            _find_system(used)


def _find_system(digest: bytes) -> ProofSystem:
    if system := find_released_system(digest):
        return system
    fix = "install the newest Quorate; or, if you trust that system, pass its file with --verifier"
    raise errors.OtherVersion(
        f"this release of Quorate does not have the proof system {digest.hex()}", field="verifier", fix=fix
    )


class _ProofChecker:
    """One check of a proof. `doubts` has the reasons why it is unauthenticated, and `chosen` names the parts of the
    statement that the user left to the prover."""

    def __init__(self, proof: StarkProof, expected: Expected) -> None:
        self.proof = proof
        self.statement = proof.statement
        self.expected = expected
        self.doubts: list[str] = []
        self.notes: list[str] = []
        self.chosen: list[str] = []

    def check(self, path: Path | None, program: FileOrBytes | None) -> ProofCheck:
        """Check the proof. The cheap comparisons come first, because their errors can name what differs."""
        system = self._system()
        if self.expected.function is not None:
            statements.require_same(self.statement, function=self.expected.function)
        binary = self._find_program(path) if program is None else self._load_program(program)
        declared = require_declared(self.statement, binary)  # its types are needed to parse the expected arguments
        self._compare_arguments()
        self._compare_result()
        self._compare_limit(declared)
        self._compare_purpose()
        endorsement = self._endorsement()
        system.verify(binary, self.proof)
        notes = (*self.doubts, *self.notes, statements.BETA)
        outcome: Literal["valid", "unauthenticated"] = "unauthenticated" if self.doubts else "valid"
        verdict = "consistent, unauthenticated" if self.doubts else "valid"
        line = f"{verdict}: {statements.format_statement(self.statement)}"
        return ProofCheck(outcome, line, notes, statement=self.statement, endorsement=endorsement)

    def _system(self) -> ProofSystem:
        file, named, used = self.expected.verifier, self.expected.verifier_id, self.statement.verifier
        if named is not None and digest_named(named, "verifier-id") != used:
            raise BadProof(
                f"the proof was made with {used.hex()}, not with {named}, the version of the proof system that you "
                "require",
                field="verifier",
            )
        system = _find_system(used) if file is None else ProofSystem.of(read_bytes(file, "verifier", FILE_BYTES_MAX))
        if system.digest != used:
            message = (
                f"the proof specifies another version of the proof system, {used.hex()}; this is {system.digest.hex()}"
            )
            raise BadProof(message, field="verifier", fix="if you trust that version, pass its file with --verifier")
        if named is None and find_released_system(used) is None:
            self.doubts.append(
                f"proof system {used.hex()} is not this Quorate's, and may call anything valid; "
                "accept it with --verifier-id, from somebody you trust"
            )
        return system

    def _load_program(self, source: FileOrBytes) -> bytes:
        try:
            sizes = {one.name: one.size for one in self.statement.arguments if one.kind == "bytes"}
            program = programs.program_of(source, self.statement.function, sizes)
            binary = program.binary
            if program.translation is not None and not program.translation.is_whole:
                statements.require_matching_arguments(self.statement, program.contract.binary.exports[0])
                shown = [statements.decode_argument(argument) for argument in self.statement.arguments]
                binary = program.translation.for_statement(shown)
        except (errors.UnknownFunction, errors.NotProvable, errors.ProofTooLong) as error:
            raise BadProof(error.message, field="function") from None
        if program.translation is not None:
            self._compare_pointers(sizes, program.translation.lengths)
        if program.has_other_functions and self.expected.function is None:
            self.chosen.append("the function")
        # These traps are limits of the bytecode, not of WebAssembly. Only a module that `translate_plain` (the simple
        # translation) accepts can reach them. Released versions made such proofs, so they stay valid.
        if program.translation is not None and self.statement.trap in _LIMITS_OF_THE_MACHINE:
            self.notes.append("this trap is a limit of proofs; in another engine the module may end otherwise")
        if program.translation is not None and (self.statement.trap, self.statement.code) == (Trap.ABORTED, 1):
            self.notes.append("code 1 means that an argument does not fit an i32, so the module has not run")
        return self._same_program(binary, name_of(source, "yours"))

    def _compare_pointers(self, sizes: Mapping[str, int], lengths: Mapping[str, int]) -> None:
        """A module does not declare which parameters are pointers, so the maker of the proof has chosen that."""
        for name, size in sizes.items():
            if not isinstance(self.expected.arguments.get(name, b""), bytes):
                message = f"the proof passes the address of {plural(size, 'byte')} as {name}, and you expect a number"
                raise BadProof(message, field=f"arguments.{name}", fix=f"to demand bytes, pass --arg {name}=@FILE")
            self.notes.append(f"the module got {name} as the address of {plural(size, 'byte')}")
        for one in self.statement.arguments:
            is_free = one.name in lengths and one.name not in self.expected.arguments
            if is_free and statements.decode_argument(one) != lengths[one.name]:
                self.notes.append(
                    f"{one.name} is not shown to be the length of the bytes before it; if it should be, demand "
                    f"--arg {one.name}={lengths[one.name]}"
                )

    def _same_program(self, binary: bytes, name: str) -> bytes:
        if address_of(binary) != self.statement.program:
            message = (
                f"the proof is for {self.statement.program.hex()[:16]}, and {name} is "
                f"{address_of(binary).hex()[:16]}, so the proof is about a different program"
            )
            raise BadProof(message, field="program")
        return binary

    def _find_program(self, path: Path | None) -> bytes:
        """Return the bytecode from a file beside the proof. It is untrusted, as the prover may have supplied it."""
        address, twin = self.statement.program, path.with_suffix(BYTECODE_SUFFIX) if path and path.name else None
        others = islice(twin.parent.glob(f"*{BYTECODE_SUFFIX}"), _NEIGHBOURS_MAX) if twin else ()
        files = [file for file in (twin, *sorted(others)) if file and file.is_file()]
        file = next((file for file in files if address_of(_bytecode_in(file)) == address), twin)
        if file not in files or file is None:
            message = (
                f"the proof is for the program {address.hex()}, which is not beside it in the proof file's directory"
            )
            raise errors.UnreadableFile(message, field="program", fix="pass your copy with --program")
        name = ascii(str(file))[1:-1]
        self.doubts.append(
            f"you specified no program; this is about {name}, which the maker of the proof may have written; pass "
            "your own copy with --program"
        )
        return self._same_program(_bytecode_in(file), name)

    def _compare_arguments(self) -> None:
        stated = {argument.name: argument for argument in self.statement.arguments}
        for name, given in self.expected.arguments.items():
            if (found := stated.get(name)) is None:
                raise BadProof(f"the proof has no argument {name[:80]!r}", field="arguments")
            wanted = statements.build_argument(name, value_for(name, given, takes_bytes=found.kind == "bytes"))
            if error := statements.find_difference(
                msgspec.structs.replace(self.statement, arguments=(found,)), arguments=(wanted,)
            ):
                raise error
        if self.expected.result is None:  # otherwise `_compare_result` lists all unchecked arguments
            self.notes += [
                f"the line shows only the start of {name}; demand all of it with --arg {name}=@FILE"
                for name, found in stated.items()
                if len(found.value or b"") > statements.SHOWN_BYTES_MAX and name not in self.expected.arguments
            ]

    def _compare_result(self) -> None:
        statement, wanted = self.statement, self.expected.result
        if wanted is None:
            return
        if isinstance(wanted, str):
            holds, shown_text = statement.trap == _trap_named(wanted), wanted.upper()
        else:
            results = (int(wanted),) if isinstance(wanted, int) else tuple(wanted)
            holds, shown_text = (
                not statement.trap and statement.results == results,
                ", ".join(map(str, results)) or "none",
            )
        if not holds:
            raise BadProof(
                f"the file claims {statements.format_statement(statement)}, and you expect {shown_text}", field="output"
            )
        shown = [one.name for one in statement.arguments if one.value is not None]
        if free := [*self.chosen, *(name for name in shown if name not in self.expected.arguments)]:
            options = "--function and --arg" if self.chosen else "--arg"
            self.notes.append(f"the maker of the proof chose {', '.join(free)}; demand yours with {options}")

    def _compare_limit(self, program: Binary) -> None:
        """Detect a lowered cycle limit, with which anyone could prove that any function runs out of cycles."""
        allowed = program.max_cycles
        if is_cut_short(program, self.statement.trap):
            raise BadProof(
                "the run ran out of cycles, so the proof says nothing about the module's result", field="cycles"
            )
        if self.statement.trap != Trap.OUT_OF_CYCLES or self.statement.cycles_max >= allowed:
            return
        message = (
            f"the maker of the proof gave the run {self.statement.cycles_max:,} of the program's {allowed:,} cycles"
        )
        if self.expected.result is not None:
            raise BadProof(message, field="cycles", fix="ask for a proof that is made without --cycles")
        self.notes.append(f"{message}; with all of them it may end otherwise")

    def _compare_purpose(self) -> None:
        statement, expected = self.statement, self.expected
        if named := purpose_of(expected.challenge, expected.clause, expected.job):
            if statement.purpose != named[1]:
                made = "no job, clause or challenge" if statement.purpose == NO_PURPOSE else "another purpose"
                raise BadProof(f"the proof was made for {made}, not for this {named[0]}", field=named[0])
        elif statement.purpose != NO_PURPOSE:
            self.notes.append("the proof was made for a job, clause or challenge, and you compared none")
        if expected.nonce is not None:
            statements.require_same(statement, nonce=nonce_of(expected.nonce))

    def _endorsement(self) -> ProofEndorsement | None:
        commitment, expected = self.statement.commitment, self.expected
        if expected.commitment is not None:
            statements.require_same(self.statement, commitment=digest_named(expected.commitment, "commitment"))
        if expected.endorsement is None:
            self.notes += [statements.commitment_sentence(commitment)] if commitment else []
            return None
        signed = _endorsement_for(expected.endorsement, expected)
        statements.require_same(self.statement, commitment=bytes.fromhex(signed.commitment))
        if expected.issuer is None:
            self.doubts.append(
                "you specified no issuer, and anybody can sign; pass the one that you trust with --issuer"
            )
        self.notes += (
            f"committed input {signed.commitment}: the proof does not say that it is true; its issuer does",
            f"endorsed by {signed.issuer} at {signed.time}, about: {signed.about}",
        )
        return signed


def _endorsement_for(source: FileOrBytes, expected: Expected) -> ProofEndorsement:
    from quorate.client.proofs.endorsements import read_endorsement  # the signature libraries are slow to import

    try:
        signed = read_endorsement(as_utf8(start_of(source, "endorsement", MIB)))
    except (errors.BadText, errors.BadSignature) as error:
        raise BadProof(ascii(error.message)[1:-1], field="endorsement") from None
    if expected.issuer not in (None, signed.issuer):
        raise BadProof(f"the endorsement is signed by {signed.issuer}, not by {expected.issuer}", field="issuer")
    if expected.about not in (None, signed.about):
        raise BadProof(f"the endorsement is about {signed.about!r}, not about {expected.about!r}", field="about")
    return signed


def _bytecode_in(file: Path) -> bytes:
    try:
        return start_of(file, "program", 2 * MIB)
    except errors.UnreadableFile:
        return b""


def _trap_named(name: str) -> Trap:
    traps = {trap.name: trap for trap in Trap if 0 < trap <= statements.LAST_PROVABLE_TRAP}
    if name.upper() not in traps:
        limit = f"numbers with commas between them, or one of {', '.join(traps)}"
        raise errors.InvalidField(
            f"{name[:40]!r} is not a valid result to expect of a proved function", field="expect", limit=limit
        )
    return traps[name.upper()]
