"""Builds a job from its parts: `Job.builder().wasm(...).private_input(...).with_ownership_proof().build()`.

`build` returns a `Draft`, which is immutable and belongs to no network yet. `Client.submit` seals and signs it. The
builder rejects every mistake that can be found without a network, and names the field. It never weakens a private job:
such a job must have an input commitment, encryption and an ownership proof.
"""

from __future__ import annotations

import copy
import os
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any, Literal, Never, cast

import msgspec

from quorate.client.draft import Draft, ModelVote, ResourceLimits, SplitEnds, find_oldest_entry
from quorate.client.drafting.buy_terms import BuyTerms, buy_of
from quorate.client.drafting.defaults import (
    BUDGET_DEFAULT_MICRO,
    MATCH_MS,
    VERIFY_MS,
    AskedLimits,
    preparation_ms,
)
from quorate.client.drafting.input_sources import Source, content_of, module_of
from quorate.client.drafting.proof_choice import RequestedProof, unprovable
from quorate.client.drafting.runtime_choice import first_packed
from quorate.client.drafting.sold_functions import USUAL_LIMITS, voted_on
from quorate.client.records.draft_origin import OnUnsent, Origin
from quorate.client.results.array_elements import Given, packed, with_workspace
from quorate.client.script_variants import ScriptVariants
from quorate.client.unset import UNSET, drop_unset
from quorate.crypto.data_sealing import uses_of
from quorate.crypto.digests import blob_digest
from quorate.errors import ContradictoryOptions, InvalidField, PolicyRefused
from quorate.execute.functions.task import function_program
from quorate.execute.kinds import kind_of
from quorate.market.slot_waits import TRANSFER_MS
from quorate.model import job as model
from quorate.model.contracts.contract_call import CALL_OUTCOME
from quorate.model.contracts.stark import PROVE_MS
from quorate.model.demands import (
    Demands,
    Proof,
    ProofMethod,
    Timeouts,
    allowed_parts,
    measurements_named,
    operators_named,
)
from quorate.model.job import JobLimits, demand_on_members
from quorate.model.job_parts.job_labels import Cause, labels_of
from quorate.model.job_parts.media_types import is_of_media, require_media
from quorate.model.job_parts.resources import PLAIN, build_resources
from quorate.model.program import BYTECODE, DEPENDENCIES_MAX, GIVEN, TIER_LIMITS, Program
from quorate.model.runs.large_files import LocalFile
from quorate.model.runs.tensors import TENSORS
from quorate.model.runs.workspace import RUN_INPUT, RunFile, Workspace
from quorate.model.transaction import ContractHead
from quorate.model.units import AMOUNT_MAX, MIB, ROUNDS_MAX, Digest, MicroCredits, Millis
from quorate.privacy.tiers import tier_named
from quorate.scripts.named_limits import NamedLimits
from quorate.verify.methods import method_of, require_options

if TYPE_CHECKING:
    from quorate.client.drafting.bytecode import AppliedFunction, CallValues
    from quorate.client.drafting.contract_calls import Called
    from quorate.client.drafting.models import ModelStart
    from quorate.scripts.request import RunRequest

DATA_BYTES_PER_MS = 1_000
"""The transfer timeout assumes that a member downloads data sets at 1 MB a second."""
PREPARE_MS_PER_MIB = 5_000
"""Transfer time that is added for compiling. Real programs need one to three seconds of one core for each MiB."""
ARRAY_RUN_MS = 600_000
"""The total run time for all elements of an array, unless `timeouts` sets another."""
EXPIRY_SLACK_MS = 600_000
REGIONS_MAX = 16
NATIVE_MODEL_BYTES = 128 * MIB
"""In a native job, Python and onnxruntime count towards the memory of a model."""

NO_DEMANDS = Demands(
    require_post_quantum=False,
    jail_layers_min=(),
    allow=(),
    reputation_min=0,
    operators=(),
    shunned=(),
    no_ray=False,
    enclave_code=b"",
)


class Builder:
    """Collects the parts of a job. `quorate.Job.builder()` creates it.

    Each method returns the builder, so calls can be chained. `build` validates the parts together.
    """

    def __init__(self) -> None:
        self._module: bytes | None = None
        self._program: Program | None = None
        self._workspace: Workspace | None = None
        self._shown_name = ""
        self._entry = ""
        self._asked: AskedLimits | None = None  # the limits that the user named, if `everyday` was called
        self._without: set[str] = set()
        self._dependencies: dict[Digest, bytes] = {}
        self._input: Given | None = None
        self._called: Called | None = None
        self._applied: AppliedFunction | None = None  # the function and arguments from `bytecode`
        self._model: ModelStart | None = None
        self._protections: set[str] = set()
        self._limits: ResourceLimits | None = None
        self._usual: ResourceLimits | None = None  # the default limits of a model or a function
        self._tier: Literal["none", "light", "full"] = "none"
        self._proof = RequestedProof()
        self._may_unpin = False
        self._timeouts: dict[str, int] = {}
        self._rest: dict[str, Any] = {}  # further fields of the `Draft`, by name

    def call(
        self,
        head: ContractHead,
        function: str,
        *arguments: int | bytes,
        deposit_micro: int = 0,
        cycles: int = 0,
    ) -> Builder:
        """Make the job a call of a deployed contract. Such a job takes no module, input or limits.

        If one provider alone decides the contract's calls, you must accept that with `proof("trust")`.

        Args:
            head: The contract's current head, from `Client.contract`.
            function: The name of the contract's function.
            *arguments: The arguments of the function.
            deposit_micro: An amount that the contract receives when the call takes effect, in micro-credits. Default:
                0.
            cycles: The maximum number of execution cycles. Default: 0, which means the limit that the contract
                declares.
        """
        from quorate.client.drafting.contract_calls import called

        self._called = called(head, function, arguments, deposit_micro, cycles)
        return self

    def bytecode(
        self,
        program: bytes | str | os.PathLike[str],
        function: str,
        arguments: CallValues = (),
        *,
        public: bool = False,
    ) -> Builder:
        """Run one function of a contract that is not deployed, or an integer function of a WebAssembly module.

        Proof method `stark` requires such a job, with `public=True`. `Result.call` returns what the function returned.

        Args:
            program: The bytes or the path of the contract (.mhb, .py or .mha) or of the module.
            function: The name of the function.
            arguments: The arguments of the function, by name or in order. Default: none.
            public: Do not encrypt the input, so that everyone on the network can read it. Default: False.
        """
        from quorate.client.drafting.bytecode import applied

        self._applied = found = applied(program, function, arguments, public=public)
        self.program(found.program, found.loaded.binary).media(output=CALL_OUTCOME)
        return self.public_input(found.input) if public else self.private_input(found.input).with_ownership_proof()

    def wasm(self, module: Source) -> Builder:
        """Set the WebAssembly module that the job runs.

        Args:
            module: The bytes of the module, its path, or WebAssembly text.
        """
        self._module = module_of(module, "wasm")
        return self

    def program(self, program: Program, module: bytes = b"") -> Builder:
        """Set a program of any kind from its low-level description. For WebAssembly, use `wasm`.

        Args:
            program: The description of the program, with its kind and digest.
            module: The bytes of the program. Default: empty, for a program that providers already have.
        """
        self._program, self._module = program, module
        return self

    def model(self, model: Source, given: Any, *, public: bool = False, one_in: int | None = None) -> Builder:
        """Run an ONNX model on one input. A private job encrypts the model too, from protocol 12 on.

        By default it is checked like any job, for which providers run it in the native runtime. With `one_in` or the
        proof method `spot`, one provider runs it, and this client spot-checks the result.

        Args:
            model: The bytes or the path of the ONNX file.
            given: The input: an array, a dict of arrays, a string, or the path or bytes of a .npy, .npz or text file.
            public: Do not encrypt the input, so that everyone on the network can read it. Default: False.
            one_in: Have one provider run it, and this client one in so many jobs again; 0 means never.
        """
        from quorate.client.drafting.models import model_start

        memory_bytes = self._limits.memory_bytes if self._limits else 0
        if one_in and not self._proof.place:  # a spot check needs a provider, so do not run on the user's node
            self.away()
        return self.started_model(model_start(model, given, one_in=one_in, memory_bytes=memory_bytes), public=public)

    def started_model(self, start: ModelStart, *, public: bool) -> Builder:
        """Set a model that has already been validated, with its input.

        For internal use.
        """
        self._model = start
        self._rest["model"], self._usual = start.terms, start.limits
        self.program(start.program, start.model).media(input=TENSORS, output=TENSORS)
        return self.public_input(start.tensors) if public else self.private_input(start.tensors).with_ownership_proof()

    def function(
        self, name: str, *arguments: str, data: bytes = b"", files: Mapping[str, bytes] = {}, public: bool = False
    ) -> Builder:
        """Call a function that providers have installed and sell by name.

        It is checked like any job, unless its results differ between machines. Then it gets spot checks and a warning.

        Args:
            name: The name of the function.
            *arguments: Its command-line arguments.
            data: Its standard input. Default: empty.
            files: Files for its working directory, as content by path. Default: none.
            public: Do not encrypt the arguments, the data and the files. Default: False.
        """
        sent = tuple(RunFile(path, content) for path, content in sorted(files.items()))
        self.function_named(name).arguments(*arguments).workspace(Workspace(name, (), sent, ()))
        return self.public_input(data) if public else self.private_input(data).with_ownership_proof()

    def function_named(self, name: str) -> Builder:
        """Set a function that providers sell, without its input.

        For internal use.
        """
        self._usual = USUAL_LIMITS
        return self.any_program((function_program(name), name.encode()))

    def ends(self, ends: SplitEnds) -> Builder:
        """Mark the model as the middle part of a larger one, for `quorate.Split`.

        For internal use.
        """
        self._rest["split"] = ends
        return self

    def any_program(self, *choices: tuple[Program, bytes]) -> Builder:
        """Set several equivalent programs, the best first. `Client.fit` chooses one that providers have.

        For internal use.
        """
        self._rest["choices"] = choices
        return self.program(*choices[0])

    def named_by(self, *choices: tuple[Program, bytes]) -> Builder:
        """Set the programs from which a container's fingerprint is computed. For internal use."""
        self._rest["named_choices"] = choices
        return self

    def unpin_if_unchecked(self) -> Builder:
        """Give a repeatable container the real clock and real random numbers if nobody is to compare its result.

        For internal use.
        """
        self._may_unpin = True
        return self

    def _unpinned(self) -> Builder:
        assert self._workspace is not None
        other = copy.copy(self)
        other._may_unpin, other._rest = False, dict(self._rest)
        other._workspace = msgspec.structs.replace(self._workspace, seed=b"")
        other.named_by(*_without_pins(self._rest["named_choices"]))
        return other.any_program(*_without_pins(self._rest["choices"]))

    def workspace(self, workspace: Workspace, name: str = "") -> Builder:
        """Set the files, data sets and environment variables with which the program starts.

        They and the arguments become part of the input, so they are encrypted if the input is.

        Args:
            workspace: The files, data sets and environment variables.
            name: The name of the program in your own lists. Default: the name in `workspace`.
        """
        self._workspace, self._shown_name = workspace, name or workspace.name
        self._rest["data"] = uses_of(workspace.data)
        self._rest["votes_on_files"] = bool(workspace.vote_on)
        return self

    def drafted(
        self,
        origin: Origin,
        on_unsent: OnUnsent | None,
        lanes: ScriptVariants | None = None,
        request: RunRequest | None = None,
    ) -> Builder:
        """Record the draft's origin, its handler for missing files, and its possible runtimes. None of this is sent.

        For internal use.
        """
        self._rest |= {"origin": origin, "on_unsent": on_unsent, "lanes": lanes, "request": request}
        return self

    def local_files(self, files: tuple[LocalFile, ...]) -> Builder:
        """Add large files of this machine that the program can read. They are not read yet.

        For internal use.
        """
        self._rest["local_files"] = files
        return self

    def without(self, *words: str) -> Builder:
        """Deny the program access to some of its surroundings.

        Args:
            *words: Any of `clock`, `environment`, `files` and `random`.

        Raises:
            InvalidField: A name is not one of these.
        """
        if unknown := set(words).difference(GIVEN):
            raise InvalidField(
                f"{min(unknown)!r} is not something that a program can be denied",
                field="without",
                limit=", ".join(GIVEN),
                fix="choose one of these values",
            )
        self._without |= set(words)
        return self

    def seed(self, number: int) -> Builder:
        """Make a WASI program draw the same random numbers in every job. By default, each job gets a fresh seed.

        Args:
            number: The seed. Whoever knows or guesses it can compute the numbers, so they are not fit for keys.

        Raises:
            InvalidField: The seed is not an integer.
        """
        if type(number) is not int:
            raise InvalidField(f"{number!r:.40} is not a valid seed", field="seed", fix="pass an integer")
        self._rest["seed"] = number
        return self

    def without_seed(self) -> Builder:
        """Add no seed to the input, so that others can rebuild it. For internal use."""
        self._rest["seed"] = None
        return self

    def dependency(self, module: Source) -> Builder:
        """Add a WebAssembly module from which the program, or another dependency, imports functions.

        The importing module refers to it as `blake3:` followed by the digest of its bytes. A job has at most 16
        dependencies.

        Args:
            module: The bytes of the module, its path, or WebAssembly text.

        Raises:
            ContradictoryOptions: The module was already added.
        """
        from quorate.execute.wasm.link_check import import_name

        code = module_of(module, "dependency")
        if blob_digest(code) in self._dependencies:
            raise ContradictoryOptions(
                f"the dependency {import_name(blob_digest(code))} was added twice",
                field="dependency",
                fix="add each module once",
            )
        if len(self._dependencies) >= DEPENDENCIES_MAX:
            raise InvalidField(
                f"the job has more than {DEPENDENCIES_MAX} dependencies",
                field="dependency",
                limit=str(DEPENDENCIES_MAX),
                fix="link some of the modules into one",
            )
        self._dependencies[blob_digest(code)] = code
        return self

    def entry(self, name: str) -> Builder:
        """Choose which exported function of the WebAssembly module the job runs.

        Args:
            name: The name of the export.
        """
        self._entry = name
        return self

    def private_input(self, data: bytes | bytearray | os.PathLike[str]) -> Builder:
        """Set an encrypted input, which only the providers drawn for this job can read.

        You must also call `with_ownership_proof`.

        Args:
            data: The bytes of the input, or a `Path` to read them from.
        """
        self._protections |= {"commitment", "encryption"}
        return self._take_input(True, data)

    def public_input(self, data: bytes | bytearray | os.PathLike[str]) -> Builder:
        """Set an input that everyone on the network can read.

        Args:
            data: The bytes of the input, or a `Path` to read them from.
        """
        return self._take_input(False, data)

    def private_array(self, inputs: Iterable[bytes | bytearray]) -> Builder:
        """Run the program once for each of several encrypted inputs, as one job.

        This is the encrypted form of `array`. You must also call `with_ownership_proof`.

        Args:
            inputs: One input for each run.
        """
        self._protections |= {"commitment", "encryption"}
        return self._take(packed(True, inputs))

    def array(self, inputs: Iterable[bytes | bytearray]) -> Builder:
        """Run the program once for each of several public inputs, as one job with one vote.

        Each run has its own result (see `Result.elements`), and may use the full limits.

        Args:
            inputs: One input for each run.
        """
        return self._take(packed(False, inputs))

    def with_empty_inputs(self, elements: int) -> Builder:
        """Return a copy with the same program and files, for a job that gets its own limits and budget.

        For internal use.
        """
        other = copy.copy(self)
        other._rest = dict(self._rest)
        other._input = packed(self._input is None or self._input.private, [b""] * elements)
        return other

    def _take_input(self, private: bool, data: bytes | bytearray | os.PathLike[str]) -> Builder:
        content = content_of(data, "input", model.INPUT_BYTES_MAX)
        return self._take(Given(private, content, 1, bool(content)))

    def _take(self, given: Given) -> Builder:
        if self._input is not None:
            raise ContradictoryOptions(
                "the job's input was set twice", field="input", fix="set one input or array, either private or public"
            )
        self._input = given
        return self

    def with_ownership_proof(self) -> Builder:
        """Bind the result to you, so that nobody else can have it delivered to another key.

        Every job with a private input requires this.
        """
        self._protections.add("ownership_proof")
        return self

    def limits(self, limits: ResourceLimits | JobLimits) -> Builder:
        """Set the limits on memory, computation, time and output for each run.

        Args:
            limits: The limits, such as `quorate.ResourceLimits(run_ms=60_000)`.
        """
        self._limits = ResourceLimits(**msgspec.structs.asdict(limits))
        return self

    def everyday(self, asked: NamedLimits) -> Builder:
        """Apply the defaults of `quorate run`: a program with a workspace gets generous limits apart from those in
        `asked`. `Client.fit` lowers them to what the network offers.

        For internal use.
        """
        self._asked = AskedLimits(**asked.named)
        return self

    def fit_on_submit(self) -> Builder:
        """Have `Client.submit` call `Client.fit` for the job, unless you have.

        For internal use.
        """
        self._rest["needs_fit"] = True
        return self

    def resources(
        self,
        *,
        cpu_cores: int | None = None,
        storage_bytes: int | None = None,
        bandwidth_bytes_per_s: int | None = None,
        gpu_units: int | None = None,
    ) -> Builder:
        """Require hardware of the providers' machines. The job gets at most this much, and nothing is reserved.

        Args:
            cpu_cores: The number of processor cores. Default: no requirement.
            storage_bytes: The storage space, in bytes. Default: no requirement.
            bandwidth_bytes_per_s: The network bandwidth, in bytes per second. Default: no requirement.
            gpu_units: The number of GPU units. Default: no requirement.
        """
        given = {"cpu_cores": cpu_cores, "storage_bytes": storage_bytes, "gpu_units": gpu_units}
        self._rest["resources"] = build_resources({**given, "bandwidth_bytes_per_s": bandwidth_bytes_per_s})
        return self

    def tier(self, wasm_tier: Literal["light", "full"]) -> Builder:
        """Choose a preset of limits for a WebAssembly module.

        Args:
            wasm_tier: `light` (16 MiB of memory, 10**8 fuel, 5 seconds) or `full` (256 MiB, 10**10 fuel, 30 seconds).
        """
        if wasm_tier not in TIER_LIMITS:
            raise InvalidField(
                f"{wasm_tier!r} is not a known tier (a preset of limits for a WebAssembly job)",
                field="tier",
                limit=" or ".join(TIER_LIMITS),
                fix="choose one of these tiers, or omit the tier",
            )
        self._tier = wasm_tier
        return self

    def proof(self, method: ProofMethod, *, threshold: int = 0, one_in: int | None = None) -> Builder:
        """Choose how the result is checked.

        Args:
            method: `confirm` (the default: one operator delivers, and others that are drawn afterwards confirm it),
                `quorum` (several providers vote), `trust` (no check), `rerun` (some jobs run again at another
                provider), `spot` (this client checks some jobs), or `stark` (one provider proves its run; see
                `bytecode`).
            threshold: With `quorum`, how many providers must agree. Default: 0, which means the network's usual share.
            one_in: With `rerun` or `spot`, one in so many jobs is checked. Default: the method's usual rate.
        """
        require_options(method, {"threshold": bool(threshold), "one_in": one_in is not None})
        self._proof = self._proof._replace(method=method, threshold=threshold, one_in=one_in)
        return self

    def here(self) -> Builder:
        """Run the job on your own node, free and unchecked. If it cannot, `submit` raises CannotRunHere."""
        return self._set_place("here")

    def away(self) -> Builder:
        """Buy the job from providers, even if your own node could run it."""
        return self._set_place("away")

    def _set_place(self, place: Literal["here", "away"]) -> Builder:
        if self._proof.place not in ("", place):
            raise ContradictoryOptions(
                "the option away cannot be used together with here: away buys from providers, and here runs the "
                "job on your own node",
                field="away",
                fix="omit one of them",
            )
        self._proof = self._proof._replace(place=place)
        return self

    def replication(self, replicas: int) -> Builder:
        """Set how many operators must at least agree on the result. With the proof `quorum`, so many vote.

        Args:
            replicas: The number of operators.
        """
        self._proof = self._proof._replace(replicas=replicas)
        return self

    def arguments(self, *arguments: str) -> Builder:
        """Set the command-line arguments of the program. They are sealed if the input is.

        Args:
            *arguments: The arguments, without the program's name.
        """
        self._rest["arguments"] = arguments
        return self

    def media(self, *, input: str = "", output: str = "") -> Builder:  # noqa: A002
        """Declare the media types of the input and the output. Content of another type is an error.

        Args:
            input: The media type of the input, such as `application/json`. Default: any.
            output: The media type of the output. Default: any.
        """
        self._rest |= {"input_media": input, "output_media": output}
        return self

    def timeouts(
        self,
        *,
        match_ms: int = UNSET,
        transfer_ms: int = UNSET,
        run_ms: int = UNSET,
        prove_ms: int = UNSET,
        verify_ms: int = UNSET,
        wait_ms: int = UNSET,
        **unknown: int,
    ) -> Builder:
        """Set the timeouts of the job's phases, in milliseconds. A timeout that you omit stays unchanged.

        Args:
            match_ms: For finding providers and opening the escrow. Default: 30,000.
            transfer_ms: For a provider to download everything and start. Default: 300,000 plus time for large inputs.
                If you set it without `wait_ms`, it also limits the wait for a slot. Below 900,000, a provider that is
                late then gets a substitute, which favours colluders on a busy network.
            run_ms: For running the program. Default: the `run_ms` of `limits`; for an array, up to 600,000 for all
                runs.
            prove_ms: With proof method `stark`, for creating the proof. Default: 300,000.
            verify_ms: For the vote on the result. Default: 60,000.
            wait_ms: For a provider to get a free slot, in addition to `transfer_ms`. Default: a
                day for both together, or less if the network requires it. Contract calls and secret shares do not wait.
            **unknown: Not accepted. Any other keyword raises InvalidField.
        """
        if unknown:
            raise InvalidField(
                "a job has no timeout with this name", field=min(unknown), limit=", ".join(Timeouts.__struct_fields__)
            )
        self._timeouts |= drop_unset(
            {
                "match_ms": match_ms,
                "transfer_ms": transfer_ms,
                "run_ms": run_ms,
                "prove_ms": prove_ms,
                "verify_ms": verify_ms,
                "wait_ms": wait_ms,
            }
        )
        if wait_ms == 0 and "transfer_ms" not in self._timeouts:  # 0 would have busy members replaced
            raise InvalidField("the wait for a slot cannot be zero", field="wait_ms", limit="at least 1 ms")
        return self

    def budget(self, micro: int) -> Builder:
        """Set the maximum that may be held in escrow for the job. You get back what the job does not cost.

        Args:
            micro: The budget, in micro-credits. Without this call it is 100,000,000 (100 credits).
        """
        self._rest["budget_micro"] = MicroCredits(micro)
        return self

    def buy(
        self,
        way: str,
        *,
        price_micro: int | None = None,
        answer_ms: int | None = None,
        jobs: int | None = None,
        from_ms: int | None = None,
        until_ms: int | None = None,
        machines: int | None = None,
        **unknown: Never,
    ) -> Builder:
        """Choose how the job is bought. Each way accepts only the terms that apply to it.

        Args:
            way: `now` (at the standing prices, as without this call), `negotiate`, `auction`, `stoppable` (cheaper, but
                preemptible), `reserved` or `friend`.
            price_micro: The maximum price of one provider's run, in micro-credits.
            answer_ms: How long providers have to respond, in milliseconds. Default: 30,000.
            jobs: How many equal jobs share one auction. Default: 1.
            from_ms: The start of a reservation, in milliseconds since 1970. Default: now.
            until_ms: The end of a reservation, in milliseconds since 1970.
            machines: The number of machines to reserve. Default: 1.
            **unknown: Not accepted. Any other term raises ContradictoryOptions.

        Raises:
            InvalidField: The way is unknown, or a term is missing or out of range.
            ContradictoryOptions: A term does not apply to this way.
        """
        terms = {
            "price_micro": price_micro,
            "answer_ms": answer_ms,
            "jobs": jobs,
            "from_ms": from_ms,
            "until_ms": until_ms,
            "machines": machines,
        }
        self._rest["buy"] = buy_of(way, cast(BuyTerms, terms | unknown))
        return self

    def expires_in(self, milliseconds: int) -> Builder:
        """Set how long the job stays valid after it is submitted.

        Args:
            milliseconds: The lifetime. Without this call, it covers three rounds of all timeouts, plus ten minutes.
        """
        self._rest["expires_in_ms"] = Millis(milliseconds)
        return self

    def name(self, name: str) -> Builder:
        """Name the job for lists of jobs.

        Args:
            name: The name. It is not encrypted, so your node can read it. Providers and the ledger do not receive it.
        """
        self._rest["listed_name"] = name
        return self

    def labels(
        self,
        *,
        region: str = UNSET,
        domain: str = UNSET,
        risk: str = UNSET,
        data_class: str = UNSET,
        purpose: str = UNSET,
        **unknown: str,
    ) -> Builder:
        """Describe what the job is about, so that policies can allow or deny it.

        Each label is a short line of text, which is not encrypted. A label that you omit is empty.

        Args:
            region: The region that the job concerns.
            domain: The field of work, such as `insurance`.
            risk: The risk level, such as `high`.
            data_class: The kind of data, such as `personal`.
            purpose: The purpose for which the data is processed.
            **unknown: Not accepted. Any other keyword raises InvalidField.
        """
        labels = {"region": region, "domain": domain, "risk": risk, "data_class": data_class, "purpose": purpose}
        self._rest["labels"] = labels_of(drop_unset(labels | unknown))
        return self

    def caused_by(self, cause: Cause) -> Builder:
        """Mark the job as a step of a clause's case. It then needs all five `labels`.

        Args:
            cause: The case and the step that started the job.
        """
        self._rest["cause"] = cause
        return self

    def regions(self, *names: str) -> Builder:
        """Allow only providers that state that they are in one of these regions.

        Args:
            *names: Up to 16 different region names.
        """
        if len(names) > REGIONS_MAX or len(set(names)) < len(names) or not all(0 < len(name) <= 128 for name in names):
            limit = f"{REGIONS_MAX} different names of 1 to 128 characters"
            raise InvalidField(
                f"{repr(names)[:80]} is not a valid list of regions",
                field="regions",
                limit=limit,
                fix="list each region once",
            )
        self._rest["regions"] = names
        return self

    def operators(self, *names: str) -> Builder:
        """Allow only providers that belong to one of these operators.

        Args:
            *names: The names of the operators.
        """
        demands = self._rest.get("demands", NO_DEMANDS)
        self._rest["demands"] = msgspec.structs.replace(demands, operators=operators_named(names))
        return self

    def allow(self, *names: str) -> Builder:
        """Accept weaker or simulated components, which are otherwise rejected.

        Args:
            *names: Their names, such as `sim-enclave`. `cut-text` lets a model read only the start of a long text.
                `ray` lets a sealed job run on a provider's Ray cluster, whose users can read it.
                `simulated-clock` accepts a duration that a checked container has measured.
        """
        demands = self._rest.get("demands", NO_DEMANDS)
        self._rest["demands"] = msgspec.structs.replace(demands, allow=allowed_parts((*demands.allow, *names)))
        if (origin := self._rest.get("origin")) and origin.is_container:  # the check of its result reads them there
            self._rest["origin"] = msgspec.structs.replace(origin, allowed=(*origin.allowed, *names))
        return self

    def measurements(self, *launches: str) -> Builder:
        """Require enclave hardware that runs one of the images that you trust.

        This requires `privacy("enclave")` and `allow("untested-enclave")`, because it has never been run on real
        hardware.

        Args:
            *launches: The launch measurements of the images, in hexadecimal.
        """
        demands = self._rest.get("demands", NO_DEMANDS)
        self._rest["demands"] = msgspec.structs.replace(demands, launch_measurements=measurements_named(launches))
        return self

    def bond(self, micro: int) -> Builder:
        """Set how much of its stake each provider loses if a jury refutes its result.

        Args:
            micro: The bond, in micro-credits. You pay each drawn provider a thousandth of it, out of the budget.
        """
        if isinstance(micro, bool) or not isinstance(micro, int) or not 0 < micro <= AMOUNT_MAX:
            raise InvalidField(
                f"{micro!r} is not a valid bond",
                field="bond",
                limit=f"1 to {AMOUNT_MAX} micro-credits",
                fix="pass an integer number of micro-credits",
            )
        self._rest["demands"] = msgspec.structs.replace(self._rest.get("demands", NO_DEMANDS), bond_micro=micro)
        return self

    def no_ray(self) -> Builder:
        """Exclude providers that state that they run programs on a Ray cluster. A sealed job does so by default."""
        self._rest["demands"] = msgspec.structs.replace(self._rest.get("demands", NO_DEMANDS), no_ray=True)
        return self

    def priority(self, priority: int) -> Builder:
        """Always raise PolicyRefused, because providers treat all jobs alike.

        Args:
            priority: The requested priority.
        """
        raise PolicyRefused(
            f"priority {priority} is not supported",
            field="priority",
            fix="omit the priority: all jobs are treated alike",
        )

    def demands(self, demands: Demands) -> Builder:
        """Set requirements on providers and on the network.

        Args:
            demands: The requirements. Earlier calls of `operators`, `bond`, `measurements` and `no_ray` still apply
                where `demands` leaves those fields empty.
        """
        before = self._rest.get("demands", NO_DEMANDS)
        self._rest["demands"] = msgspec.structs.replace(
            demands,
            no_ray=demands.no_ray or before.no_ray,
            bond_micro=demands.bond_micro or before.bond_micro,
            launch_measurements=demands.launch_measurements or before.launch_measurements,
        )
        return self.operators(*(demands.operators or before.operators))

    def privacy(self, *tiers: str) -> Builder:
        """Request privacy beyond encryption for the providers. A job never falls back to a weaker tier.

        Args:
            *tiers: The names of the privacy tiers, such as `padded` or `enclave`.

        Raises:
            UserError: The combination of tiers is not supported.
        """
        self._rest["privacy"] = tier_named("private", tuple(sorted(set(tiers)))).privacy
        return self

    def disclose_to_jury(self) -> Builder:
        """Always raise PolicyRefused. Pass `disclose_to_jury=True` to `Client.dispute` instead."""
        raise PolicyRefused(
            "disclosing a job to a jury in advance is not supported",
            field="dispute_disclosure",
            fix="omit this setting; later call dispute(job, disclose_to_jury=True)",
        )

    def build(self) -> Draft:
        """Validate the parts, and return the job as a `Draft` for `Client.submit` or `Client.run`.

        Raises:
            UserError: A part is missing, out of range, or contradicts another. The error names the field.
        """
        if self._called is not None:
            return self._build_call(self._called)
        if self._may_unpin and self._proof.for_way(self._rest.get("buy")).is_unchecked:
            return self._unpinned().build()
        if self._module is None:
            raise InvalidField("the job has no program", field="wasm", fix="set a module with .wasm(bytes or path)")
        self._refuse_unused()
        self._require_provable()
        if self._model:
            from quorate.client.drafting.models import require_whole_text

            require_whole_text(self._model.is_cut, self._rest.get("demands", NO_DEMANDS).allow)
        given = self._input or Given(False, b"", 1, False)
        limits, rest = self._resolve_limits(given.elements), dict(self._rest)
        _check_media(given.items, rest.get("input_media", ""), rest.get("output_media", ""))
        content = given.content
        if self._workspace is not None:
            content = with_workspace(given, self._workspace, rest.pop("arguments", ()))
            rest["input_media"] = RUN_INPUT
        program = self._program or self._wasm_program(self._module, given, rest.get("arguments", ()))
        kept = tuple(word for word in program.given if word not in self._without)
        program = msgspec.structs.replace(program, given=kept)
        if given.elements > 1:
            model.require_bounded_sums(limits, given.elements)
        resources = rest.pop("resources", PLAIN)
        stored_bytes = len(self._module) + len(content) + given.elements * limits.output_bytes
        kind_of(program).require_use(resources, stored_bytes)
        timeouts = self._resolve_timeouts(limits, given.elements)
        if self._asked is not None:
            rest["hold"] = "named" if "budget_micro" in rest else "usual"
            rest.setdefault("budget_micro", self._asked.budget_micro(limits.fuel * given.elements))
        asked_proof = self._proof.for_way(rest.get("buy"))
        if self._model:
            asked_proof = asked_proof.for_model(self._model.one_in, rest)
        proof, left_open = asked_proof.decided(program, rest, is_everyday=self._asked is not None)
        if left_open and self._asked is None:
            rest["needs_fit"] = True
        if rest.get("lanes") and ("transfer_ms" in self._timeouts or "expires_in_ms" in rest):
            rest["lanes"] = rest["lanes"]._replace(has_named_clock=True)
        draft = Draft(
            program=voted_on(program) if program.function and method_of(proof).places > 1 else program,
            module=self._module,
            dependencies=tuple(self._dependencies[digest] for digest in program.dependencies),
            input=content,
            elements=given.elements,
            private=given.private,
            protections=frozenset(self._protections),
            limits=limits,
            resources=resources,
            proof=proof,
            left_open=frozenset((*self._open_limits(), *left_open)),
            names_only_replicas=asked_proof.names_only_replicas,
            usual_proof=proof if asked_proof.leaves_place_open(rest) else None,
            vote=self._model_vote(proof),
            name=self._shown_name,
            timeouts=timeouts,
            **{**_defaults(timeouts), **rest, "seed": self._choose_seed(program)},
        )
        # Jobs on secret shares get no extra time to wait for a slot: their members hold slots while they wait for each
        # other, and have no substitutes.
        if self._timeouts.keys().isdisjoint(("transfer_ms", "wait_ms")) and not draft.tier.is_joint:
            draft = draft.with_slot_wait(extends_expiry="expires_in_ms" not in rest)
        return first_packed(draft)

    def _choose_seed(self, program: Program) -> int | Literal["fresh"] | None:
        if self._program or "random" not in program.given:
            return None
        has_seed = self._workspace and self._workspace.seed
        return self._rest.get("seed", None if has_seed else "fresh")

    def _model_vote(self, proof: Proof) -> ModelVote | None:
        if self._model is None or method_of(proof).places == 1:
            return None
        has_named_clock = "transfer_ms" in self._timeouts or "expires_in_ms" in self._rest
        more_memory_bytes = 0 if self._limits or self._asked else NATIVE_MODEL_BYTES
        return ModelVote(has_named_clock, more_memory_bytes, self._model.outline.is_random)

    def _open_limits(self) -> set[str]:
        if self._asked is None or self._limits is not None or self._tier != "none" or self._applied:
            return set()
        return set(AskedLimits.__struct_fields__) - set(self._asked.named)

    def _wasm_program(self, module: bytes, given: Given, arguments: tuple[str, ...]) -> Program:
        from quorate.client.drafting.wasm_programs import check_use, linked, outline_of, program_of

        outline = outline_of(module, "module")
        program = linked(program_of(module, outline, self._entry, self._tier), outline, self._dependencies)
        check_use(program, outline, given.has_bytes, arguments, self._workspace is not None)
        return program

    def _refuse_unused(self) -> None:
        """Reject settings that the job would ignore, and a workspace that would be public by accident."""
        if self._workspace is not None and self._input is None:
            raise InvalidField(
                "the job has files, but no input that decides who may read them",
                field="input",
                fix='specify who may read the files: .private_input(b"") seals them',
            )
        if self._program is None:
            return
        for name, given in (
            ("entry", self._entry),
            ("dependency", self._dependencies),
            ("tier", self._tier != "none"),
            ("seed", self._rest.get("seed") is not None),
        ):
            if given:
                raise ContradictoryOptions(
                    f"only a WebAssembly module can have the setting {name}", field=name, fix="omit this setting"
                )

    def _require_provable(self) -> None:
        if not self._proof.is_proved:
            if "prove_ms" in self._timeouts:
                raise ContradictoryOptions(
                    "the timeout for proving applies only to a job with proof stark",
                    field="prove_ms",
                    fix="omit this timeout",
                )
            return
        if (kind := self._program.kind if self._program else "wasm") != BYTECODE:
            raise unprovable(
                f"a program of kind {kind}", "specify the function with .bytecode(), or choose proof confirm"
            )
        if self._input and self._input.private:
            fix = "add public=True, or use quorate.proofs on your own machine to hide the arguments"
            raise ContradictoryOptions(
                "a job with proof stark cannot be sealed, because the proof reveals its arguments",
                field="privacy",
                fix=fix,
            )
        if self._applied:
            self._applied.require_provable(self._named_limits().get("fuel"))

    def _named_limits(self) -> dict[str, int]:
        if self._limits is None:
            return self._asked.named if self._asked else {}
        return {name: limit for name, limit in msgspec.structs.asdict(self._limits).items() if limit is not None}

    def _build_call(self, parts: Called) -> Draft:
        others = {"wasm": self._module, "input": self._input, "limits": self._limits, "files": self._workspace}
        for name, given in (others | {"entry": self._entry or None, "without": self._without or None}).items():
            if given is not None:
                raise ContradictoryOptions(
                    f"a contract call does not accept the setting {name}", field=name, fix="omit this setting"
                )
        self._refuse_choice_of_members(parts)
        timeouts, rest = self._resolve_timeouts(parts.limits, 1), dict(self._rest)
        return Draft(
            program=parts.program,
            module=b"",  # the node already has the contract's code
            dependencies=(),
            input=parts.input,
            elements=1,
            private=False,
            protections=frozenset(self._protections),
            limits=parts.limits,
            resources=PLAIN,
            proof=parts.proof,
            timeouts=timeouts,
            call=parts.call,
            **{**_defaults(timeouts), **rest},
        )

    def _refuse_choice_of_members(self, parts: Called) -> None:
        """Reject any choice of proof or providers, because a contract call can move other people's money."""
        self._proof.require_met_by(parts.proof)
        if self._proof.place == "here":
            rule = f"{method_of(parts.proof).least} of {parts.proof.replicas} must agree, as its owner chose"
            raise ContradictoryOptions(
                "a contract call cannot choose which providers run it", field="here", limit=rule, fix="omit this option"
            )
        if self._rest.get("buy"):
            raise ContradictoryOptions(
                "a contract call cannot choose which providers run it", field="buy", fix="omit this option"
            )
        regions, resources = self._rest.get("regions", ()), self._rest.pop("resources", PLAIN)
        demand = demand_on_members(regions, resources, self._rest.get("demands", NO_DEMANDS))
        if demand:
            raise ContradictoryOptions(
                "a contract call cannot choose which providers run it",
                field=demand,
                limit="the ledger draws the members from all providers that fit",
                fix="omit this option",
            )

    def _resolve_limits(self, elements: int) -> JobLimits:
        """Return the job's limits. A tier supplies the missing limits, and is an upper bound for the given ones."""
        if self._applied:
            return self._applied.limits(self._named_limits(), is_proved=self._proof.is_proved)
        named = self._asked.named if self._asked else {}
        if self._tier == "none":
            # A model would use up the usual default fuel in 2 s, so derive its fuel from the time limit.
            if self._usual and self._limits and self._limits.fuel is None:
                timed = AskedLimits(run_ms=self._limits.run_ms).of_model()
                return msgspec.structs.replace(self._limits, fuel=timed.fuel).exact(elements)
            generous = self._workspace or self._usual or named.get("run_ms", 0) > model.DEFAULT_LIMITS.run_ms
            asked = self._asked.of_model() if self._asked and self._usual else self._asked
            usual = asked.filled(elements) if asked and generous else self._usual or ResourceLimits(**named)
            return (self._limits or usual).exact(elements)
        memory, fuel, run = TIER_LIMITS[self._tier]
        maximum = ResourceLimits(memory_bytes=memory, fuel=fuel, run_ms=run)
        given = self._limits or msgspec.structs.replace(maximum, **named)
        if given.fuel is None:
            given = msgspec.structs.replace(given, fuel=fuel)
        for name in ("memory_bytes", "fuel", "run_ms"):
            if getattr(given, name) > getattr(maximum, name):
                raise ContradictoryOptions(
                    f"the requested limit of {getattr(given, name)} is above the maximum of the tier, the preset of "
                    "resource limits that this job uses",
                    field=name,
                    limit=f"{getattr(maximum, name)} in tier {self._tier}",
                    fix="lower the limit, or omit the tier",
                )
        return given.exact(elements)

    def _resolve_timeouts(self, limits: JobLimits, elements: int) -> Timeouts:
        run_ms = max(limits.run_ms, min(elements * limits.run_ms, ARRAY_RUN_MS))
        clocks = {"match_ms": MATCH_MS, "transfer_ms": TRANSFER_MS, "run_ms": run_ms, "verify_ms": VERIFY_MS}
        clocks["prove_ms"] = PROVE_MS * self._proof.is_proved
        clocks["transfer_ms"] += sum(use.size_bytes for use in self._rest.get("data", ())) // DATA_BYTES_PER_MS
        clocks["transfer_ms"] += sum(file.size_bytes for file in self._rest.get("local_files", ())) // DATA_BYTES_PER_MS
        if buy := self._rest.get("buy"):
            clocks["match_ms"] += buy.answer_ms
        program, module = self._program, self._module or b""
        if named := self._rest.get("named_choices"):  # the timeouts are part of the fingerprint
            program, module = find_oldest_entry(named)
        code_bytes = len(module) + sum(map(len, self._dependencies.values()))
        clocks["transfer_ms"] += code_bytes // MIB * PREPARE_MS_PER_MIB
        clocks["transfer_ms"] += preparation_ms(program, module) if program else 0
        return Timeouts(**{name: Millis(value) for name, value in (clocks | self._timeouts).items()})


def _without_pins(choices: Iterable[tuple[Program, bytes]]) -> list[tuple[Program, bytes]]:
    plain = ((program, module) for program, module in choices if not kind_of(program).has_pins)
    return [(msgspec.structs.replace(program, profile="command"), module) for program, module in plain]


def _defaults(timeouts: Timeouts) -> dict[str, Any]:
    attempt = timeouts.until_commit_ms + timeouts.verify_ms
    return {
        "arguments": (),
        "input_media": "",
        "output_media": "",
        "budget_micro": MicroCredits(BUDGET_DEFAULT_MICRO),
        "expires_in_ms": Millis(timeouts.match_ms + ROUNDS_MAX * attempt + EXPIRY_SLACK_MS),
        "regions": (),
        "demands": NO_DEMANDS,
    }


def _check_media(items: Iterable[bytes], input_media: str, output_media: str) -> None:
    require_media(input_media, "input-type")
    require_media(output_media, "output-type")
    if not all(is_of_media(item, input_media) for item in items):
        raise InvalidField(
            f"the input is not valid {input_media}", field="input", fix="correct the input, or omit its media type"
        )
