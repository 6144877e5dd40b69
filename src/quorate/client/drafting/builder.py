"""Builds a job from its parts: `Job.builder().wasm(...).private_input(...).with_ownership_proof().build()`.

`build` returns a `Draft`, which is immutable and belongs to no network yet. `Client.submit` seals and signs it. The
builder refuses every mistake that can be found without a network, and names the field. It never weakens a private job:
without commitment, encryption and ownership proof there is no draft.
"""

from __future__ import annotations

import copy
import os
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any, Literal, Unpack

import msgspec

from quorate.client.array_elements import Given, packed, with_workspace
from quorate.client.draft import Draft, ModelVote, ResourceLimits, SplitEnds
from quorate.client.draft_origin import OnUnsent, Origin
from quorate.client.drafting.buy_terms import BuyTerms, buy_of
from quorate.client.drafting.defaults import (
    BUDGET_DEFAULT_MICRO,
    MATCH_MS,
    TRANSFER_MS,
    VERIFY_MS,
    AskedLimits,
    wheels_ms,
)
from quorate.client.drafting.input_sources import Source, content_of, module_of
from quorate.client.drafting.lane_choice import first_packed
from quorate.client.drafting.proof_choice import AskedProof, unprovable
from quorate.client.drafting.sold_functions import USUAL_LIMITS, voted_on
from quorate.client.lanes import ScriptLanes
from quorate.client.legacy_policy import FirstDemands
from quorate.crypto.data_sealing import uses_of
from quorate.crypto.digests import blob_digest
from quorate.errors import ContradictoryOptions, InvalidField, PolicyRefused
from quorate.execute.functions.task import function_program
from quorate.execute.kinds import kind_of
from quorate.execute.wasm.link_check import import_name
from quorate.model import job as model
from quorate.model.contract_call import CALL_OUTCOME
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
from quorate.model.job_labels import Cause, labels_of
from quorate.model.large_files import LocalFile
from quorate.model.media_types import is_of_media, require_media
from quorate.model.program import BYTECODE, DEPENDENCIES_MAX, GIVEN, TIER_LIMITS, Program
from quorate.model.resources import PLAIN, asked
from quorate.model.stark import PROVE_MS
from quorate.model.tensors import TENSORS
from quorate.model.transaction import ContractHead
from quorate.model.units import AMOUNT_MAX, MIB, Digest, MicroCredits, Millis
from quorate.model.workspace import RUN_INPUT, RunFile, Workspace
from quorate.privacy.tiers import tier_named
from quorate.verify.methods import method_of, require_options

if TYPE_CHECKING:
    from quorate.client.drafting.bytecode import AppliedFunction, CallValues
    from quorate.client.drafting.contract_calls import Called
    from quorate.client.drafting.models import ModelStart

DATA_BYTES_PER_MS = 1_000
"""The transfer clock lets a member fetch data sets at 1 MB a second."""
PREPARE_MS_PER_MIB = 5_000
"""It also covers compiling. A provider gives its compiler as much for each MiB; real programs need a third."""
ARRAY_RUN_MS = 600_000
"""How long all elements of an array may take unless `timeouts` says otherwise."""
EXPIRY_SLACK_MS = 600_000
ROUNDS = 3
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


class NewJob:
    """Where users start. They know it as `quorate.Job`, and call `Job.builder()`."""

    @staticmethod
    def builder() -> Builder:
        return Builder()


class Builder:
    """Collects the parts of a job; `build` checks them together. Each method returns the builder."""

    def __init__(self) -> None:
        self._module: bytes | None = None
        self._program: Program | None = None
        self._workspace: Workspace | None = None
        self._shown_name = ""
        self._entry = ""
        self._asked: AskedLimits | None = None
        self._without: set[str] = set()
        self._dependencies: dict[Digest, bytes] = {}
        self._input: Given | None = None
        self._called: Called | None = None
        self._applied: AppliedFunction | None = None
        self._model: ModelStart | None = None
        self._protections: set[str] = set()
        self._limits: ResourceLimits | None = None
        self._usual: ResourceLimits | None = None
        self._tier: Literal["none", "light", "full"] = "none"
        self._proof = AskedProof()
        self._timeouts: dict[str, int] = {}
        self._rest: dict[str, Any] = {}

    def call(
        self,
        head: ContractHead,
        function: str,
        *arguments: int | bytes,
        deposit_micro: int = 0,
        cycles: int = 0,
    ) -> Builder:
        """Makes the job a call of a deployed contract, instead of giving it a module. `head` is what `client.contract`
        returns. The contract gets the deposit when the call takes effect. `cycles` 0 means the limit that the contract
        declares."""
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
        """Runs one function of a contract that is not deployed (.mhb, .py, .mha), or an i32 function of a module.
        `arguments` are given by name or in order, and are sealed unless they are `public`. Proof `stark` needs such a
        job, and a public one. `Result.call()` has what the function returned."""
        from quorate.client.drafting.bytecode import applied

        self._applied = found = applied(program, function, arguments)
        self.program(found.program, found.loaded.binary).media(output=CALL_OUTCOME)
        return self.public_input(found.input) if public else self.private_input(found.input).with_ownership_proof()

    def wasm(self, module: Source) -> Builder:
        """The module: its bytes, a path, or WebAssembly text."""
        self._module = module_of(module, "wasm")
        return self

    def program(self, program: Program, module: bytes = b"") -> Builder:
        """A program of another kind than WebAssembly. `module` is empty if the providers have it already."""
        self._program, self._module = program, module
        return self

    def model(self, model: Source, given: Any, *, public: bool = False, one_in: int | None = None) -> Builder:
        """An ONNX model and its input: an array, a dict of arrays, a text, or the path or bytes of a .npy, .npz or text
        file. The input is sealed unless it is `public`; the model never is. This client runs one job in `one_in` again
        (default 20; 0 for never). With proof `quorum` or `rerun`, or several replicas, providers vote instead."""
        from quorate.client.drafting.models import model_start

        memory_bytes = self._limits.memory_bytes if self._limits else 0
        if one_in and not self._proof.place:  # the user has asked for a check
            self.away()
        return self.started_model(model_start(model, given, one_in=one_in, memory_bytes=memory_bytes), public=public)

    def started_model(self, start: ModelStart, *, public: bool) -> Builder:
        """A model that has been checked already, with its input."""
        self._model = start
        self._rest["model"], self._usual = start.terms, start.limits
        self.program(start.program, start.model).media(input=TENSORS, output=TENSORS)
        return self.public_input(start.tensors) if public else self.private_input(start.tensors).with_ownership_proof()

    def function(
        self, name: str, *arguments: str, data: bytes = b"", files: Mapping[str, bytes] = {}, public: bool = False
    ) -> Builder:
        """Calls a function that providers sell. Arguments, `data` and `files` are sealed unless they are `public`."""
        sent = tuple(RunFile(path, content) for path, content in sorted(files.items()))
        self.function_named(name).arguments(*arguments).workspace(Workspace(name, (), sent, ()))
        return self.public_input(data) if public else self.private_input(data).with_ownership_proof()

    def function_named(self, name: str) -> Builder:
        """A function, without its input."""
        self._usual = USUAL_LIMITS
        return self.any_program((function_program(name), name.encode()))

    def ends(self, ends: SplitEnds) -> Builder:
        """Makes the model the middle of a larger one. `quorate.Split` calls it."""
        self._rest["split"] = ends
        return self

    def any_program(self, *choices: tuple[Program, bytes]) -> Builder:
        """Several programs that do the same work, the best first. `Client.fit` takes one that providers have."""
        self._rest["choices"] = choices
        return self.program(*choices[0])

    def workspace(self, workspace: Workspace, name: str = "") -> Builder:
        """The files and the environment of the program. They and the arguments become part of the input, so they are
        as private as the input is. `name` is the program's name for the user, if that is not the workspace's."""
        self._workspace, self._shown_name = workspace, name or workspace.name
        self._rest["data"] = uses_of(workspace.data)
        return self

    def drafted(self, origin: Origin, on_unsent: OnUnsent | None, lanes: ScriptLanes | None = None) -> Builder:
        """Where the job comes from, what follows if it lacks files from there, and its lanes. None is sent."""
        self._rest |= {"origin": origin, "on_unsent": on_unsent, "lanes": lanes}
        return self

    def local_files(self, files: tuple[LocalFile, ...]) -> Builder:
        """Files of this machine that the program can read beside those of its workspace. They are not read yet."""
        self._rest["local_files"] = files
        return self

    def without(self, *words: str) -> Builder:
        """Withholds the clock, the environment, files or random numbers from the program."""
        if unknown := set(words).difference(GIVEN):
            raise InvalidField(repr(min(unknown)), field="without", limit=", ".join(GIVEN), fix="name one of them")
        self._without |= set(words)
        return self

    def dependency(self, module: Source) -> Builder:
        """A module that the program or another dependency imports functions from, under the name `blake3:` and the
        digest of its bytes. Give each module once, sixteen at most."""
        code = module_of(module, "dependency")
        if blob_digest(code) in self._dependencies:
            raise ContradictoryOptions(
                f"{import_name(blob_digest(code))} is given twice", field="dependency", fix="give each module once"
            )
        if len(self._dependencies) >= DEPENDENCIES_MAX:
            raise InvalidField(
                f"more than {DEPENDENCIES_MAX}",
                field="dependency",
                limit=str(DEPENDENCIES_MAX),
                fix="link some of them",
            )
        self._dependencies[blob_digest(code)] = code
        return self

    def entry(self, name: str) -> Builder:
        self._entry = name
        return self

    def private_input(self, data: bytes | bytearray | os.PathLike[str]) -> Builder:
        """An encrypted input: only the providers drawn for this job can read it. Needs `with_ownership_proof`."""
        self._protections |= {"commitment", "encryption"}
        return self._take_input(True, data)

    def public_input(self, data: bytes | bytearray | os.PathLike[str]) -> Builder:
        """An input that everyone may read."""
        return self._take_input(False, data)

    def private_array(self, inputs: Iterable[bytes | bytearray]) -> Builder:
        """One input for each run of the program, protected like a `private_input`. Needs `with_ownership_proof`."""
        self._protections |= {"commitment", "encryption"}
        return self._take(packed(True, inputs))

    def array(self, inputs: Iterable[bytes | bytearray]) -> Builder:
        """One input for each run of the program, readable by everyone. The runs share one job and one vote. Each has
        its own result, and each may use the full limits."""
        return self._take(packed(False, inputs))

    def with_empty_inputs(self, elements: int) -> Builder:
        """A copy for another job with the same program and files. It can get its own limits and budget."""
        other = copy.copy(self)
        other._rest = dict(self._rest)
        other._input = packed(self._input is None or self._input.private, [b""] * elements)
        return other

    def _take_input(self, private: bool, data: bytes | bytearray | os.PathLike[str]) -> Builder:
        content = content_of(data, "input", model.INPUT_BYTES_MAX)
        return self._take(Given(private, content, 1, bool(content)))

    def _take(self, given: Given) -> Builder:
        if self._input is not None:
            raise ContradictoryOptions("given twice", field="input", fix="give one input or array, private or public")
        self._input = given
        return self

    def with_ownership_proof(self) -> Builder:
        """Binds the result to this requester, so that nobody else can have it delivered to another key."""
        self._protections.add("ownership_proof")
        return self

    def limits(self, limits: ResourceLimits | JobLimits) -> Builder:
        self._limits = ResourceLimits(**msgspec.structs.asdict(limits))
        return self

    def everyday(self, asked: AskedLimits) -> Builder:
        """The defaults of `quorate run`: three of four providers must agree, and a program with a workspace gets
        generous limits beside those in `asked`. `Client.fit` lowers them to what a network has."""
        self._asked = asked
        return self

    def resources(
        self,
        *,
        cpu_cores: int | None = None,
        storage_bytes: int | None = None,
        bandwidth_bytes_per_s: int | None = None,
        gpu_units: int | None = None,
    ) -> Builder:
        """What a provider's machine must have, and the most that the job gets of it. Nothing is reserved for the
        run."""
        given = {"cpu_cores": cpu_cores, "storage_bytes": storage_bytes, "gpu_units": gpu_units}
        self._rest["resources"] = asked({**given, "bandwidth_bytes_per_s": bandwidth_bytes_per_s})
        return self

    def tier(self, wasm_tier: Literal["light", "full"]) -> Builder:
        """Limits by name: light = 16 MiB, 10^8 fuel, 5 s; full = 256 MiB, 10^10 fuel, 30 s."""
        if wasm_tier not in TIER_LIMITS:
            raise InvalidField(repr(wasm_tier), field="tier", limit=" or ".join(TIER_LIMITS), fix="or leave it out")
        self._tier = wasm_tier
        return self

    def proof(self, method: ProofMethod, *, threshold: int = 0, one_in: int | None = None) -> Builder:
        """How the result is checked: `trust` (not at all), `rerun` (one job in `one_in` runs again elsewhere), `spot`
        (this client checks one in `one_in`), `quorum` (`threshold` of the providers must agree; 0 means the network's
        share) or `stark` (one provider proves its run of a function of `bytecode`)."""
        require_options(method, {"threshold": bool(threshold), "one_in": one_in is not None})
        self._proof = self._proof._replace(method=method, threshold=threshold, one_in=one_in)
        return self

    def here(self) -> Builder:
        """Your own node runs the job, free and without a proof. If it cannot, `submit` raises CannotRunHere."""
        return self._placed("here")

    def away(self) -> Builder:
        """The job is bought, even if your own node could run it."""
        return self._placed("away")

    def _placed(self, place: Literal["here", "away"]) -> Builder:
        if self._proof.place not in ("", place):
            raise ContradictoryOptions("given with here", field="away", fix="give one of them")
        self._proof = self._proof._replace(place=place)
        return self

    def replication(self, replicas: int) -> Builder:
        """How many providers run the job. With more than one they vote on the result (proof quorum)."""
        self._proof = self._proof._replace(replicas=replicas)
        return self

    def arguments(self, *arguments: str) -> Builder:
        """Command-line arguments of the program. Without a `workspace` they are public, in the signed job."""
        self._rest["arguments"] = arguments
        return self

    def media(self, *, input: str = "", output: str = "") -> Builder:  # noqa: A002
        """Media types of input and output, such as application/json. They are part of the signed job. An input or
        result of another type is an error."""
        self._rest |= {"input_media": input, "output_media": output}
        return self

    def timeouts(self, **milliseconds: int) -> Builder:
        """The longest that each phase may take: match_ms, transfer_ms, run_ms, prove_ms, verify_ms. The others keep
        their defaults."""
        unknown = set(milliseconds) - set(Timeouts.__struct_fields__)
        if unknown:
            raise InvalidField("no such clock", field=min(unknown), limit=", ".join(Timeouts.__struct_fields__))
        self._timeouts |= milliseconds
        return self

    def budget(self, micro: int) -> Builder:
        """The most that may be held for the job until it is paid, in micro-credits."""
        self._rest["budget_micro"] = MicroCredits(micro)
        return self

    def buy(self, way: str, **terms: Unpack[BuyTerms]) -> Builder:
        """How to buy: now (the default), negotiate, auction, stoppable, reserved or friend. `price_micro` is the most
        for one provider's run. Providers have `answer_ms` to answer. So many equal `jobs` share one auction. A
        reservation has `from_ms`, `until_ms` and `machines`."""
        self._rest["buy"] = buy_of(way, terms)
        return self

    def expires_in(self, milliseconds: int) -> Builder:
        self._rest["expires_in_ms"] = Millis(milliseconds)
        return self

    def name(self, name: str) -> Builder:
        """A name for lists. It is not sealed: your node can read it. Providers and the ledger do not get it."""
        self._rest["listed_name"] = name
        return self

    def labels(self, **labels: str) -> Builder:
        """Says what the job is about, for policies: `region`, `domain`, `risk`, `data_class`, `purpose`. Labels are not
        sealed."""
        self._rest["labels"] = labels_of(labels)
        return self

    def caused_by(self, cause: Cause) -> Builder:
        """Makes the job a step of a case. It then needs all five labels."""
        self._rest["cause"] = cause
        return self

    def regions(self, *names: str) -> Builder:
        """Allows only providers that say they are in one of these regions."""
        if len(names) > REGIONS_MAX or len(set(names)) < len(names) or not all(0 < len(name) <= 128 for name in names):
            limit = f"{REGIONS_MAX} different names of 1 to 128 characters"
            raise InvalidField(repr(names)[:80], field="regions", limit=limit, fix="name each region once")
        self._rest["regions"] = names
        return self

    def operators(self, *names: str) -> Builder:
        """Allows only providers of these operators."""
        demands = self._rest.get("demands", NO_DEMANDS)
        self._rest["demands"] = msgspec.structs.replace(demands, operators=operators_named(names))
        return self

    def allow(self, *names: str) -> Builder:
        """Accepts simulated parts by their names, such as `sim-enclave`."""
        demands = self._rest.get("demands", NO_DEMANDS)
        self._rest["demands"] = msgspec.structs.replace(demands, allow=allowed_parts((*demands.allow, *names)))
        return self

    def measurements(self, *launches: str) -> Builder:
        """Asks for enclave hardware that reports one of these launch measurements, in hex. It needs privacy `enclave`
        and `allow("untested-enclave")`, because this was never run on real hardware."""
        demands = self._rest.get("demands", NO_DEMANDS)
        self._rest["demands"] = msgspec.structs.replace(demands, launch_measurements=measurements_named(launches))
        return self

    def bond(self, micro: int) -> Builder:
        """Each provider loses so many micro-credits of its stake if a jury refutes its result. You pay each one that
        is drawn a thousandth of that for a day, within the budget."""
        if isinstance(micro, bool) or not isinstance(micro, int) or not 0 < micro <= AMOUNT_MAX:
            raise InvalidField(repr(micro), field="bond", limit=f"1 to {AMOUNT_MAX}", fix="give whole micro-credits")
        self._rest["demands"] = msgspec.structs.replace(self._rest.get("demands", NO_DEMANDS), bond_micro=micro)
        return self

    def no_ray(self) -> Builder:
        """Leaves out providers that say that their guests run on a Ray cluster."""
        self._rest["demands"] = msgspec.structs.replace(self._rest.get("demands", NO_DEMANDS), no_ray=True)
        return self

    def priority(self, priority: int) -> Builder:
        """Always refused: no provider gives one job priority over another."""
        raise PolicyRefused(
            f"priority {priority} is not built here", field="priority", fix="leave it out: all jobs are treated alike"
        )

    def demands(self, demands: Demands) -> Builder:
        """What the requester demands of providers and of the network."""
        before = self._rest.get("demands", NO_DEMANDS)
        self._rest["demands"] = msgspec.structs.replace(
            demands,
            no_ray=demands.no_ray or before.no_ray,
            bond_micro=demands.bond_micro or before.bond_micro,
            launch_measurements=demands.launch_measurements or before.launch_measurements,
        )
        return self.operators(*(demands.operators or before.operators))

    def policy(self, policy: FirstDemands) -> Builder:
        """The name of release 0.1.0 for `demands`. It takes a `quorate.Policy`."""
        return self.demands(policy.over(self._rest.get("demands", NO_DEMANDS)))

    def privacy(self, *tiers: str) -> Builder:
        """Privacy tiers beyond sealing. One that is not built is refused. A job never gets a weaker tier."""
        self._rest["privacy"] = tier_named("private", tuple(sorted(set(tiers)))).privacy
        return self

    def disclose_to_jury(self) -> Builder:
        """Always refused: you decide that when you dispute the result."""
        raise PolicyRefused(
            "a disclosure in advance is not built here",
            field="dispute_disclosure",
            fix="leave it out; later call dispute(job, disclose_to_jury=True)",
        )

    def build(self) -> Draft:
        """The draft. Raises a UserError that names what is missing, contradictory or out of range."""
        if self._called is not None:
            return self._build_call(self._called)
        if self._module is None:
            raise InvalidField("missing", field="wasm", fix="give a module: .wasm(bytes or path)")
        self._refuse_unused()
        self._require_provable()
        given = self._input or Given(False, b"", 1, False)
        limits, rest = self._limited(given.elements), dict(self._rest)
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
        timeouts = self._clocks(limits, given.elements)
        if self._asked is not None:
            rest["hold"] = "named" if "budget_micro" in rest else "usual"
            rest.setdefault("budget_micro", self._asked.budget_micro(limits.fuel * given.elements))
        wish = self._proof.for_way(rest.get("buy")).for_model(self._model.one_in if self._model else None)
        proof, left_open = wish.decided(program, rest, is_everyday=self._asked is not None)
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
            usual_proof=proof if wish.leaves_place_open(rest) else None,
            vote=self._model_vote(proof),
            name=self._shown_name,
            timeouts=timeouts,
            **{**_defaults(timeouts), **rest},
        )
        return first_packed(draft)

    def _model_vote(self, proof: Proof) -> ModelVote | None:
        if self._model is None or method_of(proof).places == 1:
            return None
        has_named_clock = "transfer_ms" in self._timeouts or "expires_in_ms" in self._rest
        return ModelVote(has_named_clock, 0 if self._limits or self._asked else NATIVE_MODEL_BYTES)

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
        """Refuses parts that the job would lose, and a workspace that would be public by accident."""
        if self._workspace is not None and self._input is None:
            raise InvalidField(
                "missing", field="input", fix='say who may read the files: .private_input(b"") seals them'
            )
        if self._program is None:
            return
        for name, given in (("entry", self._entry), ("dependency", self._dependencies), ("tier", self._tier != "none")):
            if given:
                raise ContradictoryOptions("only a WebAssembly module has one", field=name, fix="leave it out")

    def _require_provable(self) -> None:
        if not self._proof.is_proved:
            if "prove_ms" in self._timeouts:
                raise ContradictoryOptions("given without proof stark", field="prove_ms", fix="leave it out")
            return
        if (kind := self._program.kind if self._program else "wasm") != BYTECODE:
            raise unprovable(f"a program of kind {kind}", "name the function with .bytecode(), or choose proof quorum")
        if self._input and self._input.private:
            fix = "add public=True; quorate.proofs hides arguments, on your own machine"
            raise ContradictoryOptions("sealed with proof stark, which shows the arguments", field="privacy", fix=fix)
        if self._applied:
            self._applied.require_provable(self._named_limits().get("fuel"))

    def _named_limits(self) -> dict[str, int]:
        if self._limits is None:
            return self._asked.named if self._asked else {}
        return {name: most for name, most in msgspec.structs.asdict(self._limits).items() if most is not None}

    def _build_call(self, parts: Called) -> Draft:
        others = {"wasm": self._module, "input": self._input, "limits": self._limits, "files": self._workspace}
        for name, given in (others | {"entry": self._entry or None, "without": self._without or None}).items():
            if given is not None:
                raise ContradictoryOptions("given to a call of a contract", field=name, fix="leave it out")
        self._refuse_choice_of_members(parts)
        timeouts, rest = self._clocks(parts.limits, 1), dict(self._rest)
        return Draft(
            program=parts.program,
            module=b"",  # the node that returned the head has it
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
        """A caller may not choose how a call is proved or who runs it, because the call moves what belongs to
        others."""
        self._proof.require_met_by(parts.proof)
        if self._proof.place == "here":
            rule = f"{method_of(parts.proof).least} of {parts.proof.replicas} must agree, as its owner chose"
            raise ContradictoryOptions("given to a call of a contract", field="here", limit=rule, fix="leave it out")
        if self._rest.get("buy"):
            raise ContradictoryOptions("given to a call of a contract", field="buy", fix="leave it out")
        regions, resources = self._rest.get("regions", ()), self._rest.pop("resources", PLAIN)
        demand = demand_on_members(regions, resources, self._rest.get("demands", NO_DEMANDS))
        if demand:
            raise ContradictoryOptions(
                "given to a call of a contract",
                field=demand,
                limit="the ledger draws the members from all providers that fit",
                fix="leave it out",
            )

    def _limited(self, elements: int) -> JobLimits:
        """The limits of the job. A tier sets those that were not given. Those that were given may not exceed the
        tier."""
        if self._applied:
            return self._applied.limits(self._named_limits(), is_proved=self._proof.is_proved)
        named = self._asked.named if self._asked else {}
        if self._tier == "none":
            if self._usual and self._limits and self._limits.fuel is None:  # a module's usual fuel lasts a model 2 s
                timed = AskedLimits(run_ms=self._limits.run_ms).of_model()
                return msgspec.structs.replace(self._limits, fuel=timed.fuel).exact(elements)
            generous = self._workspace or self._usual or named.get("run_ms", 0) > model.DEFAULT_LIMITS.run_ms
            asked = self._asked.of_model() if self._asked and self._usual else self._asked
            usual = asked.filled(elements) if asked and generous else self._usual or ResourceLimits(**named)
            return (self._limits or usual).exact(elements)
        memory, fuel, run = TIER_LIMITS[self._tier]
        most = ResourceLimits(memory_bytes=memory, fuel=fuel, run_ms=run)
        given = self._limits or msgspec.structs.replace(most, **named)
        if given.fuel is None:
            given = msgspec.structs.replace(given, fuel=fuel)
        for name in ("memory_bytes", "fuel", "run_ms"):
            if getattr(given, name) > getattr(most, name):
                raise ContradictoryOptions(
                    str(getattr(given, name)),
                    field=name,
                    limit=f"{getattr(most, name)} in tier {self._tier}",
                    fix="lower it or leave the tier out",
                )
        return given.exact(elements)

    def _clocks(self, limits: JobLimits, elements: int) -> Timeouts:
        run_ms = max(limits.run_ms, min(elements * limits.run_ms, ARRAY_RUN_MS))
        clocks = {"match_ms": MATCH_MS, "transfer_ms": TRANSFER_MS, "run_ms": run_ms, "verify_ms": VERIFY_MS}
        clocks["prove_ms"] = PROVE_MS * self._proof.is_proved
        clocks["transfer_ms"] += sum(use.size_bytes for use in self._rest.get("data", ())) // DATA_BYTES_PER_MS
        clocks["transfer_ms"] += sum(file.size_bytes for file in self._rest.get("local_files", ())) // DATA_BYTES_PER_MS
        if buy := self._rest.get("buy"):
            clocks["match_ms"] += buy.answer_ms
        code_bytes = len(self._module or b"") + sum(map(len, self._dependencies.values()))
        clocks["transfer_ms"] += code_bytes // MIB * PREPARE_MS_PER_MIB
        clocks["transfer_ms"] += wheels_ms(self._program, self._module or b"") if self._program else 0
        return Timeouts(**{name: Millis(value) for name, value in (clocks | self._timeouts).items()})


def _defaults(timeouts: Timeouts) -> dict[str, Any]:
    attempt = timeouts.until_commit_ms + timeouts.verify_ms
    return {
        "arguments": (),
        "input_media": "",
        "output_media": "",
        "budget_micro": MicroCredits(BUDGET_DEFAULT_MICRO),
        "expires_in_ms": Millis(timeouts.match_ms + ROUNDS * attempt + EXPIRY_SLACK_MS),
        "regions": (),
        "demands": NO_DEMANDS,
    }


def _check_media(items: Iterable[bytes], input_media: str, output_media: str) -> None:
    require_media(input_media, "input-type")
    require_media(output_media, "output-type")
    if not all(is_of_media(item, input_media) for item in items):
        raise InvalidField(
            f"the input is no {input_media}", field="input", fix="correct the input, or leave its type out"
        )
