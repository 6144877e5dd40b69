"""All errors of Quorate. The base class of an error shows whose fault it is.

`UserError` is a mistake of the caller, `PeerError` a protocol violation by another party, `JobError` a job that ended
without a result, and `WorldError` a failure of the disk, the network or another process.

The first sentence of each docstring appears in docs/reference/errors.md. `quorate.api.error_codes` has the exit code
and the HTTP status of each class. Traps of programs and rejections by the ledger are values, not exceptions.
"""

from __future__ import annotations

import errno

TYPE_CHECKING = False  # every command loads this file, and `typing` is slow to load
if TYPE_CHECKING:
    from collections.abc import Iterable
    from pathlib import PurePath
    from typing import Self

OPTION_OF_FIELD = {
    "memory_bytes": "memory-mib",
    "run_ms": "run-seconds",
    "output_bytes": "output-kib",
    "storage_bytes": "storage-mib",
    "bandwidth_bytes_per_s": "bandwidth-kib",
    "replicas": "replication",
    "match_ms": "match-seconds",
    "transfer_ms": "transfer-seconds",
    "wait_ms": "wait-seconds",
    "verify_ms": "verify-seconds",
    "prove_ms": "prove-seconds",
}
"""The command-line option for each job field whose option has a different name."""
_OPTION_OF_KEYWORD = OPTION_OF_FIELD | {"files": "file", "dirs": "dir"}


class Options:
    """Options that a fix recommends together, named by their Python keywords. `names` are mentioned without a value. In
    `values`, True means a switch, and a list means an option that is repeated."""

    def __init__(self, *names: str, **values: str | int | list[str]) -> None:
        self.names = names
        self.values = values

    def as_words(self) -> list[str]:
        """Return the options as the words of a command."""
        words = []
        for name, value in (dict.fromkeys(self.names, True) | self.values).items():
            flag = "--" + _OPTION_OF_KEYWORD.get(name, name).replace("_", "-")
            if value is True:
                words.append(flag)
                continue
            for word in value if isinstance(value, list) else [str(value)]:
                # Unless it is joined to its flag, a value with a leading hyphen is read as an option.
                words += [f"{flag}={word}"] if word.startswith("-") else [flag, word]
        return words

    def for_command_line(self) -> str:
        """Return the options as they are typed in a shell."""
        return " ".join(map(quote_word, self.as_words()))

    def __str__(self) -> str:
        # Plain text may also reach a shell user, for example through the API, so it includes both spellings.
        keywords = [*self.names, *(f"{name}={value!r}" for name, value in self.values.items())]
        return f"{', '.join(keywords)} ({self.for_command_line()})"


class Fix:
    """Advice made of text and options. `str` writes the options as Python keywords. Text parts are never changed."""

    def __init__(self, *parts: str | Options | Fix) -> None:
        self.parts = parts

    @classmethod
    def join(cls, separator: str, parts: Iterable[str | Options | Fix]) -> Fix:
        """Return the parts that are not empty, with `separator` between them."""
        separated = [each for part in parts if str(part) for each in (separator, part)]
        return cls(*separated[1:])

    def for_command_line(self) -> str:
        """Return the advice with its options as they are typed in a shell."""
        return "".join(part if isinstance(part, str) else part.for_command_line() for part in self.parts)

    def __str__(self) -> str:
        return "".join(map(str, self.parts))


def quote_word(name: str | PurePath) -> str:
    """Quote a name for a shell. Unprintable characters are escaped, because an error must be one printable line."""
    import shlex  # slow to load, and most commands do not fail

    word = str(name)
    if word.isprintable():
        return shlex.quote(word)
    data = word.encode(errors="surrogateescape")
    return "$'" + "".join(chr(byte) if bytes([byte]).isalnum() else f"\\x{byte:02x}" for byte in data) + "'"


class QuorateError(Exception):
    """The base class of all errors of Quorate.

    `str(error)` is one line: `field: message; limit: LIMIT; fix: FIX`. Empty parts are omitted.

    Args:
        message: What went wrong.
        field: The option, field or file that the error is about. Default: empty.
        limit: The limit or the allowed values. Default: empty.
        fix: What to do about it. Default: empty.

    Attributes:
        advice: The fix with its options as data. `fix` is its text, and `advice.for_command_line()` has only flags.
        retry_after_s: How many seconds to wait before trying again, or 0 if that is unknown.
        failed_job: The id of the job on a network whose failure this error reports, or empty.
        paid_micro: What that job has cost, in micro-credits, or None if it is not settled yet.
        due_micro: Until then, about what it will cost according to its providers, or 0 if that is unknown.
    """

    advice = Fix()
    retry_after_s = 0
    failed_job = ""
    paid_micro: int | None = None
    due_micro = 0

    def __init__(self, message: str, *, field: str = "", limit: str = "", fix: str | Fix = "") -> None:
        super().__init__(message)
        self.message = message
        self.field = field
        self.limit = limit
        self.fix = fix

    @property
    def fix(self) -> str:
        """What to do about the error, as a plain text."""
        return str(self.advice)

    @fix.setter
    def fix(self, fix: str | Fix) -> None:
        self.advice = fix if isinstance(fix, Fix) else Fix(fix)

    def extend_fix(self, advice: str) -> None:
        """Add a clause to the fix, and keep its options as data.

        Args:
            advice: What else the user should know or do.
        """
        self.fix = Fix.join("; ", (self.advice, advice))

    def after(self, seconds: int) -> Self:
        """Set `retry_after_s`, and return this error.

        Args:
            seconds: How long the caller should wait before trying again.
        """
        self.retry_after_s = seconds
        return self

    def __str__(self) -> str:
        # The message may quote another error with its fix, and the line must still have only one part `fix:`.
        message, quoted_fix = cause_and_fix(self.message) if self.fix else (self.message, "")
        parts = [f"{self.field}: {message}" if self.field else message]
        if self.limit:
            parts.append(f"limit: {self.limit}")
        if self.fix:
            parts.append("fix: " + "; or ".join(dict.fromkeys(filter(None, (quoted_fix, self.fix)))))
        return "; ".join(map(join_lines, parts))


class ReplaceFix:
    """A context that gives errors of these kinds another fix, for a caller that knows better what the user can do.

    With `fields`, only an error about one of these fields gets it.
    """

    def __init__(self, *kinds: type[QuorateError], fix: str, fields: tuple[str, ...] = ()) -> None:
        self._kinds = kinds
        self._fix = fix
        self._fields = fields

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if isinstance(error, self._kinds) and (not self._fields or error.field in self._fields):
            error.fix = self._fix


def join_lines(text: str) -> str:
    """Return the text as one line. Spaces within a line stay, because they may belong to the name of a file."""
    return " ".join(filter(None, map(str.strip, text.expandtabs(1).splitlines())))


def cause_and_fix(line: str) -> tuple[str, str]:
    """Split a line in the format of an error into its cause and its fix. The fix is empty if there is none.

    This is the only decoder of such lines, in which jobs, workers and other nodes report their faults.

    Args:
        line: The line, such as `str(error)`.
    """
    cause, _, fix = line.partition("; fix: ")
    return cause, fix


class UserError(QuorateError):
    """The caller made a mistake that it can fix; the error names the field, the limit and the fix."""


class UnreadableFile(UserError):
    """A file is missing or cannot be read."""


class NotWasm(UserError):
    """The file is not a WebAssembly module."""


class MalformedModule(UserError):
    """A WebAssembly module fails validation. `reason` may have the words of the validator."""

    reason: str = ""


class ForbiddenImport(UserError):
    """A WebAssembly module imports something that jobs may not use."""


class MissingEntry(UserError):
    """A WebAssembly module does not export the entry point."""


class MissingDependency(UserError):
    """The program imports a module that is not among its dependencies."""


class UnusedDependency(UserError):
    """The job lists a dependency that nothing imports."""


class DependencyCycle(UserError):
    """A module depends on itself, directly or through other modules."""


class UnlinkedImport(UserError):
    """A dependency does not export a function that is imported from it."""


class TooLarge(UserError):
    """A file or value exceeds its size limit."""


class AboveCap(UserError):
    """A requested limit exceeds the maximum that the network allows."""


class ContradictoryOptions(UserError):
    """Two options cannot be used together."""


class InvalidField(UserError):
    """A field or option is missing, unknown, or has an invalid value."""


class BadScript(UserError):
    """A script has a syntax error, or does something that a job cannot do."""


class MissingCompiler(UserError):
    """This machine has no compiler to build Go or Rust for WebAssembly."""


class MissingEngine(UserError):
    """CometBFT, which a validator needs, is not installed on this machine."""


class MissingPackage(UserError):
    """A script needs a package that is not in the runtime and cannot be uploaded with the job."""


class UnsentFiles(UserError):
    """A script needs local files that were not uploaded with its job, or tried to use the network."""


class BadContract(UserError):
    """The bytecode of a contract is invalid; `fault` gives the reason, and `at` the position in the code."""

    fault: str = ""
    at: int = -1


class CompileError(UserError):
    """A contract, or a Go or Rust program, does not compile."""


class NoSuchFunction(UserError):
    """No installed package provides this function, or no provider sells it."""


class BrokenFunction(UserError):
    """A function that a provider sells fails while it loads, or starts a second thread."""


class InexactFunction(UserError):
    """Providers cannot vote on this function, because its results differ between machines."""


class NotAModel(UserError):
    """The file is not an ONNX model that onnxruntime can load."""


class UnsupportedOperator(UserError):
    """A model uses an ONNX operator that providers do not support."""


class ExternalWeights(UserError):
    """A model stores its weights in separate files."""


class WrongTensor(UserError):
    """An input array does not have the name, shape or type that the model expects."""


class BadPlan(UserError):
    """A computation on secret shares is invalid."""


class CouldOverflow(BadPlan):
    """A value could become too large for secret shares to represent."""


class SecretInPython(UserError):
    """A secret value was used in `if`, `float()` or `print`, which need its plain value."""


class NotOnShares(UserError):
    """The operation is not available on secret shares."""


class BadTable(UserError):
    """A cell of a table is missing, is not a number, or is out of range."""


class BadProposal(UserError):
    """A proposal for a joint computation is damaged, forged, expired, or meant for another user."""


class RevealingPlan(UserError):
    """The result of a proposed computation would reveal an owner's rows."""


class OwnerShape(UserError):
    """An owner's table does not have the rows or columns that the proposal specifies."""


class OwnerRange(UserError):
    """An owner's table contains a number outside the range that the proposal specifies."""


class RowsNotAligned(UserError):
    """The tables to be joined do not have the same keys."""


class OwnersMissing(UserError):
    """Too few data owners have responded so far."""


class KeysGiven(UserError):
    """An owner has already given its keys to a job, and cannot take them back or give them to another."""


class NotAsProposed(UserError):
    """A job, or the providers drawn for it, differ from what the owner approved."""


class BadCut(UserError):
    """A model cannot be split at the requested position."""


class BadEpsilon(UserError):
    """The privacy parameter epsilon is not positive, or exceeds the whole privacy budget."""


class BudgetSpent(UserError):
    """Earlier jobs have used up the privacy budget (epsilon)."""


class ReadableActivations(UserError):
    """A provider could recover too much of the input of a split model, as the inversion test shows."""


class WideBottleneck(UserError):
    """Noise was requested at a cut of a model that has more than 16 values."""


class CannotRunHere(UserError):
    """The job was requested to run on this machine, which cannot run it."""


class ConsumerTooSmall(UserError):
    """The device class of the user's node is too low for the requested privacy tier."""


class MissingTail(UserError):
    """The last layers of a split model, which are needed to read its result, are not on this machine."""


class NotProvable(UserError):
    """The program can reach an instruction that cannot be proved, or the run of a module reaches one."""


class UnknownFunction(UserError):
    """The contract has no callable function of that name."""


class WrongArguments(UserError):
    """The number, types or sizes of the arguments do not match the function's parameters."""


class FailedTests(UserError):
    """Some tests of a contract failed."""


class UnknownJob(UserError):
    """The node has no job with that id."""


class UnknownContract(UserError):
    """No such contract or service is deployed on this ledger."""


class UnknownBlob(UserError):
    """The node stores no content with that digest."""


class UnknownData(UserError):
    """The data set does not exist here, or is incomplete."""


class ResultGone(UserError):
    """The node has deleted an old result, or lost a job's evidence in a restore; the job's state remains."""


class WrongKey(UserError):
    """The key does not decrypt the result."""


class MissingKey(UserError):
    """The required key is not stored on this machine."""


class NotFinished(UserError):
    """The job or case has not finished yet."""


class IdempotencyConflict(UserError):
    """The same idempotency key was already used for a different request."""


class NoAttestedMachine(UserError):
    """The job requires an enclave, and only simulated ones are available."""


class CohortTooLarge(UserError):
    """The job needs more independent providers than are available."""


class NoDeal(UserError):
    """Too few providers made an acceptable offer."""


class OfferRefused(UserError):
    """The offers that providers made for this request have expired, were changed, or are used up."""


class UnknownAccount(UserError):
    """No account has that name or id."""


class TooFewCredits(UserError):
    """The account's free balance is too low."""


class UnknownChannel(UserError):
    """No payment channel has that id."""


class TooManyChannels(UserError):
    """The account already has the maximum number of payment channels."""


class StakeLocked(UserError):
    """The stake cannot be withdrawn, because it is lent or backs an offer."""


class NotDisputable(UserError):
    """No jury can judge the job: it is undisclosed and private, not reproducible, or paid through a channel."""


class DisputeTooLate(UserError):
    """The period in which the job could be disputed is over."""


class NeverSettled(UserError):
    """The ledger has not paid for any result of this job."""


class JuryTooSmall(UserError):
    """Too few independent operators are available to form a jury."""


class AlreadyRefuted(UserError):
    """A jury has already refuted the result of this job."""


class TicketSpent(UserError):
    """The ticket or note has already been spent."""


class TicketExpired(UserError):
    """The ticket, or the key that signed it, has expired."""


class UnknownTicketKey(UserError):
    """The ticket was not signed by any key on the ledger."""


class NoCrowd(UserError):
    """Too few other people have such tickets or notes to keep the user anonymous."""


class ReservationInPast(UserError):
    """The requested period of a reservation is in the past."""


class AboveCapacity(UserError):
    """No provider has that many machines free for the whole period of a reservation."""


class UnknownReservation(UserError):
    """No reservation has that id."""


class UnknownFriend(UserError):
    """The node is not in the list of friends."""


class BadText(UserError):
    """A clause, policy, order or similar document is invalid."""


class TooFewSignatures(UserError):
    """A document has fewer signatures of authorities than it needs."""


class StaleText(UserError):
    """A document is older than the version in force, or an order has expired."""


class BadEvent(UserError):
    """An event is invalid."""


class EventConflict(UserError):
    """Two events have the same id and different contents; both are kept as evidence."""


class UnknownClause(UserError):
    """The agent has no clause, policy or order of that name."""


class UnknownCase(UserError):
    """The agent has no case with that id."""


class BadCredential(UserError):
    """A credential is altered, expired, or from an issuer that is not trusted."""


class RevokedCredential(UserError):
    """The issuer has revoked or suspended a credential."""


class Gone(UserError):
    """A file of a case has been deleted."""


class NoTicket(UserError):
    """The user has no suitable ticket or note."""


class UnaffordableJob(UserError):
    """The account's balance or the job's budget does not cover the escrow."""


class InvitationRefused(UserError):
    """An invitation is unknown, used, expired, revoked, or for another role."""


class NameTaken(UserError):
    """The name is already in use."""


class AlreadyJoined(UserError):
    """This machine, or one of its keys, already belongs to a network."""


class WrongNetwork(UserError):
    """A certificate, or the node at an address, belongs to another network."""


class NotAMember(UserError):
    """The network has no such member, or has removed it."""


class OtherVersion(UserError):
    """A network or file uses a version of the protocol that this release does not support."""


class JobsUnderWay(UserError):
    """A node cannot leave the network while it takes part in unfinished jobs."""


class BadBackup(UserError):
    """The file is not a backup of a node, or is damaged or incomplete."""


class NotSignedIn(UserError):
    """The request has no session or token, or it has expired."""


class NotAllowed(UserError):
    """The caller does not have permission for this request."""


class UnknownAccess(UserError):
    """The node has no such tenant, person or token."""


class QuotaReached(UserError):
    """The tenant has used up a quota; `retry_after_s` specifies how long to wait."""


class TooSlow(UserError):
    """The headers or the body of a request did not arrive in time."""


class TooFast(UserError):
    """The caller has sent too many requests; `retry_after_s` specifies how long to wait."""


class PolicyRefused(UserError):
    """A policy of the user, the node or the network forbids the request."""


class EvidenceRefused(UserError):
    """The attestation report of an enclave is not accepted."""


class MalformedEvidence(EvidenceRefused):
    """An attestation report cannot be parsed, or has an unknown version."""


class AlteredEvidence(EvidenceRefused):
    """A signature in an attestation report is invalid."""


class ForeignChain(EvidenceRefused):
    """The certificates of an attestation report lead to no trusted root, or belong to another chip."""


class ExpiredEvidence(EvidenceRefused):
    """A certificate of an attestation report has expired, or is not valid yet."""


class StaleEvidence(EvidenceRefused):
    """An attestation report, or the vendor's collateral for it, is too old."""


class RevokedEvidence(EvidenceRefused):
    """The vendor has revoked a certificate or the firmware of the enclave."""


class MissingCollateral(EvidenceRefused):
    """A certificate, or the vendor's collateral, that is needed to verify a report is missing."""


class DebugEnclave(EvidenceRefused):
    """The enclave is in debug mode, so its host can read it."""


class UnsafeEnclave(EvidenceRefused):
    """A setting other than debug mode removes the enclave's protection."""


class MaskedChip(EvidenceRefused):
    """The host has hidden the id or the key of the enclave's chip."""


class OtherNonce(EvidenceRefused):
    """An attestation report was created for another request."""


class OtherKey(EvidenceRefused):
    """An attestation report vouches for another key."""


class OtherProgram(EvidenceRefused):
    """An attestation report vouches for another program."""


class OtherMeasurement(EvidenceRefused):
    """The enclave was started with code that is not trusted."""


class OldFirmware(EvidenceRefused):
    """The enclave's firmware is older than the policy or the vendor requires."""


class SimulatedEvidence(EvidenceRefused):
    """An attestation report comes from a simulated enclave, and `sim-enclave` is not allowed."""


class BrokenFamily(EvidenceRefused):
    """The policy rejects this family of enclave hardware."""


class PeerError(QuorateError):
    """Another party violated the protocol; `evidence` contains bytes with which others can verify that."""

    def __init__(self, message: str, *, field: str = "", limit: str = "", fix: str = "", evidence: bytes = b"") -> None:
        super().__init__(message, field=field, limit=limit, fix=fix)
        self.evidence = evidence


class MalformedBytes(PeerError):
    """Received data is not canonically encoded, is too large, or has an unknown version or field."""


class BadSignature(PeerError):
    """A signature, a key or a proof of inclusion is invalid."""


class BadVoucher(PeerError):
    """The ledger would not pay out this voucher of a payment channel."""


class LogForked(PeerError):
    """An append-only log has shown two different histories."""


class BrokenLog(PeerError):
    """An entry of an audit log was edited, removed or moved."""


class BadExport(PeerError):
    """The export of a case is altered, incomplete or too large."""


class BadBundle(PeerError):
    """The file is not a bundle, or is altered, incomplete or too large, or contains startup code."""


class BadCommitment(PeerError):
    """A revealed value does not match the commitment that was made to it."""


class WrongResult(PeerError):
    """Running the computation again gave a different result than the provider reported."""


class BadProof(PeerError):
    """A proof is invalid, or proves a different statement."""


class BadSeal(PeerError):
    """A ciphertext cannot be decrypted, or is not bound to its key."""


class JobError(QuorateError):
    """The job ended without a result; its receipt records why."""


class JobFailed(JobError):
    """The job or its program failed."""


class OwnerWithdrew(JobError):
    """So many data owners have withdrawn from a proposal that too few are left."""


class NoEvidence(JobFailed):
    """Too few enclaves sent an attestation report, so the job was cancelled before any key was released."""


class SessionFailed(JobFailed):
    """The operators that compute on secret shares did not reach a result; a new job may succeed."""


class JobStopped(JobError):
    """The provider stopped a preemptible job, or the job's reservation ended."""


class ProofTooLong(JobError):
    """The run has too many steps to be proved."""


class RerunDiffers(JobError):
    """Running a step again gave a different result than the recorded one."""


class JobRejected(JobError):
    """No result was accepted, because the providers disagreed or too few of them completed the job."""


class JobCancelled(JobError):
    """The job was cancelled."""


class StateConflict(JobError):
    """Another call of the contract was settled first, so this one changed nothing and can be repeated."""


class TransferRefused(JobError):
    """The contract tried to pay an account that does not exist, so the call changed nothing."""


class MatchTimeout(JobError):
    """The job timed out while waiting for providers and for its escrow."""


class TransferTimeout(JobError):
    """The job timed out while its providers fetched its program and input, or waited for a free slot."""


class RunTimeout(JobError):
    """The job timed out while its program was running."""


class VerifyTimeout(JobError):
    """The job timed out while the providers voted on its result."""


class WorldError(QuorateError):
    """The disk, the network, the clock or another process caused a failure; trying again may help."""


class NoNetwork(WorldError):
    """No node responds for this Quorate home directory."""


class NetworkRunning(WorldError):
    """A network or node is already running in this Quorate home directory."""


class PortTaken(WorldError):
    """Another process is already using the port."""


class StateUnresolved(WorldError):
    """No reachable node has the contract's program or state; trying again later may help."""


class ClockSkew(WorldError):
    """The clocks of two machines differ by too much."""


class LedgerHalted(WorldError):
    """The ledger has stopped making progress."""


class QueueFull(WorldError):
    """Too many cases are waiting; `retry_after_s` specifies how long to wait."""


class DiskFull(WorldError):
    """The disk is full, or a disk quota is used up."""


DISK_FULL_CODES = frozenset({errno.ENOSPC, errno.EDQUOT})
"""The codes of OSError that mean that a disk or a quota is full."""


class NotServing(WorldError):
    """The node or service accepts no new work, for example because it is drained or has left the network."""


class Interrupted(WorldError):
    """The operation was interrupted before it finished."""


class PathTooLong(WorldError):
    """A path is longer than the operating system allows."""


class UnsupportedMachine(WorldError):
    """The operating system is missing a required feature, such as a sandbox layer."""


class MissingExtra(QuorateError, ImportError):
    """An optional package is not installed; `extra` is the name for `pip install quorate[extra]`."""

    def __init__(self, package: str, extra: str) -> None:
        super().__init__(
            f"{package} is not installed",
            fix=f"pip install 'quorate[{extra}]', or in a checkout: .venv/bin/python -m pip install -e '.[{extra}]', "
            f"or after uv tool install: uv pip install --python \"$(uv tool dir)/quorate\" 'quorate[{extra}]'",
        )
        self.extra = extra
