"""Decrypts and checks the result of a finished job on the client's machine (docs/spec/protocol.md, message 10, R1).

Each agreeing member delivers its own sealed copy. The client decrypts a copy with the job's result key, and compares
its tag (a keyed digest that needs the input key) with the tag that the members voted on. If a copy is bad, the client
tries the next. A public result is compared with its plain digest. A *leg* is a stopped job that a later one resumed.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import replace
from hmac import compare_digest
from pathlib import Path
from typing import Any

from quorate import errors
from quorate.client.results.array_elements import Element, by_path, elements_of, joined_legs, unchecked_output_error
from quorate.client.results.large_files import NO_SOURCE, LargeSource, list_large_files
from quorate.client.results.unchecked import Unchecked, open_unchecked
from quorate.client.transport.api_client import ApiClient
from quorate.crypto.digests import EMPTY_BLOB
from quorate.files.job_paths import name_of
from quorate.files.local_paths import require_local
from quorate.model.contracts.contract_call import CallOutcome
from quorate.model.contracts.stark import StarkStatement
from quorate.model.demands import LOST_FILES, SIMULATED, SIMULATED_CLOCK
from quorate.model.outcome import Delivered, Outcome
from quorate.model.runs.large_files import LargeFile, LargeFiles
from quorate.model.runs.output import ArrayLog, ArrayOutcome, Log, Output, UncheckedOutput
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import Digest
from quorate.privacy.tier import JobKeys, OutputPart
from quorate.privacy.tiers import tier_of_keys

FetchBlob = Callable[[Digest], Awaitable[bytes]]


class Result:
    """The result of a finished job, decrypted and checked on this machine. `Client.wait` and `Client.run` return it.

    A program that failed has a result too, so check `ok`. If the output cannot be decrypted, the methods that read it
    raise the errors listed at `decrypt`.

    Attributes:
        job: The id of the job, in hexadecimal.
        status: How the program ended, as the providers agreed: `success`, `nonzero_exit`, `out_of_fuel` and so on.
        outcome: The vote and the payment, as the node reported them.
        operators: For a job on secret shares, the operators that computed it.
        wrong: For a job on secret shares, the operators whose share was inconsistent with the others.
        earlier: The results of the stopped jobs that this one continues. The output, the files and the price include
            theirs.
        is_checked: Whether a spot check or a proof of the run has confirmed the result.
        is_doubted: Whether its provider has been found wrong since its last correct result.
        check_line: A sentence that describes how the result was checked, or empty.
        checks_itself: Whether this kind of result performs its own spot check, as that of a model does.
        proved: With proof method `stark`, the statement of the proof, which this client has verified.
        refuted_by: The id of the jury's job if a jury had refuted this result when it was fetched, and otherwise empty.
            Fetching a refuted result prints a warning on standard error. Its output can be read, but is wrong.
        unchecked: For a job with `vote_on`, the printed output, the log and the other files, which come from one
            provider and may be false. For a native script or a container that has used up its processor time, all
            that it has left. It is None for other jobs.
    """

    operators: tuple[str, ...] = ()
    wrong: tuple[str, ...] = ()
    earlier: tuple[Result, ...] = ()
    _own: Result | None = None
    is_checked = False
    is_doubted = False
    check_line = ""
    refuted_by = ""
    checks_itself = False
    _large_source: LargeSource = NO_SOURCE
    proved: StarkStatement | None = None
    unchecked: Unchecked | None = None
    _false_duration: errors.QuorateError | None = None

    def __init__(self, outcome: Outcome, opened: Output | ArrayOutcome | errors.QuorateError) -> None:
        self.outcome = outcome
        self.job = outcome.job.hex()
        # Prefer the output's status, which the tag authenticates. The vote's status is only the node's claim.
        self.status = opened.status if isinstance(opened, Output) else outcome.accepted.status
        self._opened = opened

    @property
    def paid_micro(self) -> int:
        """What the providers were paid in total, in micro-credits."""
        return self.outcome.paid_micro + sum(leg.outcome.paid_micro for leg in self.earlier)

    @property
    def own(self) -> Result:
        """The result of this job alone, without the output of the `earlier`, preempted jobs that it resumed."""
        return self._own or self

    def after(self, earlier: tuple[Result, ...]) -> Result:
        """Join this result with the `earlier` results of the preempted jobs that it resumed, oldest first.

        For internal use.
        """
        if not earlier:
            return self
        try:
            opened = self._any_output()
            for leg in reversed(earlier):
                opened = joined_legs(leg._any_output(), opened)
            whole = Result(self.outcome, opened)
        except errors.QuorateError as error:
            whole = Result(self.outcome, error)
        whole.earlier, whole._own = earlier, self
        whole._large_source = self._large_source
        whole.unchecked = self.unchecked
        return whole

    def withhold(self, false_duration: errors.QuorateError | None) -> None:
        """Have the methods that read the output and the files raise this error. For internal use."""
        self._false_duration = false_duration

    def allow(self, name: str) -> Result:
        """Accept the result of a container that has measured a duration on the simulated clock, and return it.

        Args:
            name: `simulated-clock`.
        """
        if name != SIMULATED_CLOCK:
            message = f"{name[:40]!r} is nothing that a result can allow"
            raise errors.InvalidField(message, field="name", fix=f"pass {SIMULATED_CLOCK!r}")
        self._false_duration = None
        return self

    @property
    def opens(self) -> bool:
        """Whether the job's output can be read, so that `decrypt` raises no error about keys or damage."""
        return not isinstance(self._opened, errors.QuorateError)

    @property
    def is_wrong(self) -> bool:
        """Whether a second run has refuted the result. Reading the output then raises WrongResult."""
        return isinstance(self._opened, errors.WrongResult)

    @property
    def simulated(self) -> tuple[str, ...]:
        """The names of the simulated enclaves (without hardware protection) that ran the job, such as `sim-enclave`."""
        families = {found.attestation.family for found in self.outcome.evidence}
        return tuple(sorted(family for family in families if family.startswith(SIMULATED)))

    def __repr__(self) -> str:
        refutation = f", refuted by job {self.refuted_by[:16]}" if self.refuted_by else ""
        return f"Result({self.job[:16]}, {self.status}{refutation})"

    @property
    def ok(self) -> bool:
        """Whether the program succeeded; for an array, whether all runs did."""
        whole = self.status == "success"
        return whole and not (isinstance(self._opened, ArrayOutcome) and not all(part.ok for part in self.read_runs()))

    @property
    def exit_code(self) -> int:
        """The exit code of the program. Raises the errors of `decrypt`."""
        return self._output().exit_code

    def decrypt(self) -> bytes:
        """Return what the program wrote to standard output, or what its entry point returned.

        Raises:
            MissingKey: This machine does not have the job's key.
            WrongKey: The key does not decrypt the result.
            PeerError: No provider delivered a valid copy.
            InvalidField: The job is an array; use `elements`. Or it has `vote_on`, so that nobody has checked its
                output; use `files` or `unchecked`.
            BadScript: A container has measured a duration on the simulated clock; see `allow`.
        """
        if self._output().vote_on:
            raise unchecked_output_error()
        return self._output().stdout

    def canonical(self) -> bytes:
        """Return the encoded output on which the providers voted, for `quorate.receipt.verify.check_result`."""
        return encode(self._any_output())

    def arrays(self) -> tuple[Any, ...]:
        """Return the outputs of a model, or of a job on secret shares, as numpy arrays.

        Raises:
            JobFailed: The program did not succeed.
            InvalidField: The job is of another kind; use `decrypt`.
        """
        self._any_output()
        if self.status != "success":
            raise errors.JobFailed(f"the program ended with {self.status.replace('_', ' ')}", field="job")
        raise errors.InvalidField(
            "the result has no arrays, because the job did not run a model or use secret shares",
            field="result",
            fix="use decrypt()",
        )

    def value(self) -> Any:
        """Return the value that a job on secret shares, or a model, has computed. Raises the errors of `arrays`."""
        return self.arrays()

    def files(self) -> Mapping[str, bytes]:
        """Return the files that the program created or changed, as content by path.

        With `vote_on`, these are only the voted files.

        This is a dict unless the result has large files. Each of those is downloaded into memory when you look it up;
        `save` avoids that.
        """
        return by_path(self._output().files, self._large_source)

    def large_files(self) -> tuple[LargeFile, ...]:
        """Return the `path`, `size_bytes` and `sha256` of each large file among `files`, without downloading any.

        A result has large files only if its files exceed 64 MiB together. `Client.add_result_data` passes them on.
        """
        return list_large_files(self._output().files)

    def save(self, folder: str | Path, *, allow: Collection[str] = ()) -> list[Path]:
        """Write the files, links and directories that the program left into a directory, like `quorate result --out`.

        Large files are streamed to disk, and an interrupted download resumes. The call blocks until all files are
        verified.

        Args:
            folder: The directory to write into.
            allow: With `"lost-files"`, it is no error if the program left something that a result cannot contain.

        Returns:
            The paths of the files and links that were written.

        Raises:
            InvalidField: The program left something that a result cannot contain, or a link to an input that is not in
                `folder`. The rest has been saved.
        """
        from quorate.client.results.result_files import describe_dangling, save_files
        from quorate.client.results.run_entries import list_entries, list_lost
        from quorate.client.results.tree_entries import Folder, describe_lost

        require_local(folder, "folder")
        if unknown := sorted(set(allow) - {LOST_FILES}):
            message = f"{unknown[0][:40]!r} is nothing that saving can allow"
            raise errors.InvalidField(message, field="allow", fix=f"pass allow=[{LOST_FILES!r}], or omit it")
        self._output()  # refuses an array
        (element,) = self.read_runs()
        entries = list_entries(element)
        saved = save_files(entries, Path(folder))
        if LOST_FILES not in allow and (lost := list_lost(element)):
            raise describe_lost(lost)
        if LOST_FILES not in allow and (error := describe_dangling(saved)):
            raise error
        folders = {name_of(path) for path, entry in entries.items() if isinstance(entry, Folder)}
        return [file.place for file in saved if file.how != "withheld" and file.path not in folders]

    def elements(self) -> tuple[Element, ...]:
        """Return the status, the output and the files of each run of an array, in the order of the inputs."""
        if self._false_duration:
            raise self._false_duration
        return self.read_runs()

    def read_runs(self) -> tuple[Element, ...]:
        """Return the `elements`, even if a container has measured a false duration. For internal use."""
        elements = elements_of(self._any_output(), self._large_source, self.unchecked)
        return tuple(replace(element, cpu_ms=self.outcome.cpu_ms) for element in elements)

    def call(self) -> CallOutcome:
        """Return the outcome of a contract call, including the function's return value.

        Raises:
            MalformedBytes: The job is not a contract call.
        """
        return decode(self._output().stdout, CallOutcome)

    def _output(self) -> Output:
        if self._false_duration:
            raise self._false_duration
        opened = self._any_output()
        if isinstance(opened, ArrayOutcome):
            raise errors.InvalidField(
                f"the result is an array of {len(opened.outcomes)} elements, not a single output",
                field="result",
                fix="use elements()",
            )
        return opened

    def _any_output(self) -> Output | ArrayOutcome:
        if isinstance(self._opened, errors.QuorateError):
            raise self._opened
        return self._opened


def make_result(outcome: Outcome, output: Output, keys: JobKeys | None, api: ApiClient) -> Result:
    """Return the result of a single run. Its large files, if it has any, are downloaded from `api` on demand."""
    result = Result(outcome, output)
    if large := list_large_files(output.files):
        from quorate.client.results.result_chunks import make_node_source

        result._large_source = make_node_source(api, result.job, keys, LargeFiles(files=large))
    return result


async def read_output(outcome: Outcome, keys: JobKeys | None, fetch: FetchBlob) -> Output:
    """Return the output from the first valid copy."""
    return decode(await _read_valid_copy(outcome, "result", keys, fetch), Output)


async def read_log(outcome: Outcome, keys: JobKeys | None, fetch: FetchBlob) -> Log:
    return decode(await _read_valid_copy(outcome, "log", keys, fetch), Log)


async def read_unchecked(
    outcome: Outcome, keys: JobKeys | None, fetch: FetchBlob, vote_on: tuple[str, ...], *, is_unfinished: bool
) -> Unchecked:
    """Return what no vote covers, from the first agreeing member whose copy is well-formed. Its tag proves nothing."""
    open_copy = tier_of_keys(keys).owner.opener(outcome, keys)
    for copy in outcome.delivered:
        try:
            plain, _ = open_copy("log", copy.member, await fetch(Digest(copy.log_digest)))
            return open_unchecked(
                decode(plain, UncheckedOutput), vote_on, copy.member.hex(), is_unfinished=is_unfinished
            )
        except (errors.PeerError, errors.UnknownBlob):
            continue  # a liar's copy must not make the voted files unreadable
    return Unchecked(is_missing=True, is_unfinished=is_unfinished)


async def read_array(outcome: Outcome, keys: JobKeys | None, fetch: FetchBlob, elements: int) -> ArrayOutcome:
    """Return the outcomes of an array from the first valid copy."""
    found = decode(await _read_valid_copy(outcome, "result", keys, fetch), ArrayOutcome)
    _require_all(len(found.outcomes), elements)
    return found


async def read_array_log(outcome: Outcome, keys: JobKeys | None, fetch: FetchBlob, elements: int) -> tuple[bytes, ...]:
    found = decode(await _read_valid_copy(outcome, "log", keys, fetch), ArrayLog)
    _require_all(len(found.logs), elements)
    return found.logs


def _require_all(found: int, elements: int) -> None:
    if found != elements:
        raise errors.MalformedBytes(
            f"the members agreed on {found} elements, but the job has {elements}: the providers' result does not have "
            "one entry for each input of the array",
            field="result",
            limit=f"{elements} elements",
        )


async def _read_valid_copy(outcome: Outcome, part: OutputPart, keys: JobKeys | None, fetch: FetchBlob) -> bytes:
    open_copy = tier_of_keys(keys).owner.opener(outcome, keys)
    agreed = outcome.accepted.tag if part == "result" else outcome.accepted.log_tag
    failures: list[errors.QuorateError] = []
    for copy in outcome.delivered:
        try:
            if keys and tier_of_keys(keys).enclave:
                from quorate.client.checks.enclave_checks import require_final_evidence

                require_final_evidence(keys.job, outcome, copy)
            digest = Digest(copy.result_digest if part == "result" else copy.log_digest)
            blob = b"" if digest == EMPTY_BLOB else await fetch(digest)
            plain, tag = open_copy(part, copy.member, blob)
            _refuse_other_tag(tag, agreed, copy)
            return plain
        except (errors.PeerError, errors.UnknownBlob, errors.EvidenceRefused) as error:
            failures.append(error)
    if not failures:
        raise errors.NotFinished(f"no {part} was delivered for this job", field="job")
    if all(isinstance(error, errors.BadSeal) for error in failures):
        raise errors.WrongKey(
            f"the key of this job decrypts none of the {len(failures)} copies that its providers delivered",
            field="key",
            fix="use the key it was submitted with; if it is that key, every copy was altered: see the receipt",
        )
    raise failures[-1]


def _refuse_other_tag(tag: bytes, agreed: bytes, copy: Delivered) -> None:
    if not compare_digest(tag, agreed):
        raise errors.BadCommitment(
            f"the copy of member {copy.member.hex()[:8]} is not what was agreed on: that provider delivered other "
            "data than the providers voted for",
            field="tag",
        )
