"""A draft is a job before it is sealed. It is immutable and belongs to no network yet. `client/drafting/builder.py`
makes it."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Literal, NamedTuple

import msgspec

from quorate.client.draft_origin import OnUnsent, Origin
from quorate.client.lanes import ScriptLanes
from quorate.client.legacy_policy import FirstDemands
from quorate.crypto.digests import blob_digest, digest
from quorate.errors import ContradictoryOptions, InvalidField
from quorate.execute.kinds import kind_of
from quorate.execute.models.split.worker_messages import TailNeeds
from quorate.execute.runtimes.published import is_preloaded
from quorate.model import job as model
from quorate.model.buying import Buy
from quorate.model.codec import decode, encode
from quorate.model.contract_call import ContractCall
from quorate.model.dataset import DataUse
from quorate.model.demands import Demands, Proof, Timeouts
from quorate.model.job_labels import UNLABELLED, Cause, JobLabels, require_labels
from quorate.model.job_listing import checked_name
from quorate.model.large_files import LocalFile
from quorate.model.model_split import SplitTerms
from quorate.model.program import Program
from quorate.model.resources import Resources
from quorate.model.run_settings import SETTINGS_FILE, RunSettings
from quorate.model.units import AMOUNT_MAX, Digest, Fuel, MicroCredits, Millis
from quorate.model.workspace import RunFile, RunInput
from quorate.privacy.tier import Tier
from quorate.privacy.tiers import in_hardware, tier_named
from quorate.verify.methods import method_of

PROTECTIONS = ("commitment", "encryption", "ownership_proof")


class ResourceLimits(msgspec.Struct, frozen=True, kw_only=True):
    """Hard limits of one run. `ResourceLimits(fuel=2_000_000_000)` leaves the other limits at their defaults. None also
    means the default, which is smaller for the runs of an array."""

    memory_bytes: int = model.DEFAULT_LIMITS.memory_bytes
    fuel: int | None = None
    run_ms: int = model.DEFAULT_LIMITS.run_ms
    output_bytes: int | None = None

    def __post_init__(self) -> None:
        self.exact()

    def exact(self, elements: int = 1) -> model.JobLimits:
        """The limits as the signed job states them. Raises InvalidField for a value that cannot be a limit."""
        fuel, output = self.fuel, self.output_bytes
        if fuel is None:
            fuel = model.DEFAULT_LIMITS.fuel if elements == 1 else model.ELEMENT_FUEL_DEFAULT
        if output is None:
            output = min(model.DEFAULT_LIMITS.output_bytes, model.ARRAY_OUTPUT_BYTES_MAX // elements)
        amounts = {"memory_bytes": self.memory_bytes, "fuel": fuel, "run_ms": self.run_ms, "output_bytes": output}
        for name, amount in amounts.items():
            if type(amount) is not int or not 1 <= amount <= AMOUNT_MAX:
                raise InvalidField(repr(amount)[:40], field=name, limit=f"1 to {AMOUNT_MAX}", fix="give a whole number")
        return model.JobLimits(
            memory_bytes=self.memory_bytes, fuel=Fuel(fuel), run_ms=Millis(self.run_ms), output_bytes=output
        )


@dataclass(frozen=True, kw_only=True)
class SplitEnds:
    """What stays with the client when a job is the middle of a model. `model` names the budget that the job draws on.
    `tail` has the last layers, and `needs` what else they need. `fingerprint` stands for the input before its noise."""

    terms: SplitTerms
    model: Digest
    tail: bytes = field(repr=False)
    tail_digest: Digest
    needs: TailNeeds = field(repr=False)
    fingerprint: Digest = field(repr=False)


class ModelTerms(msgspec.Struct, frozen=True):
    """What only the client knows about a job with a model: the names of its classes, and that it runs one job in
    `one_in` again itself. 0 means never."""

    labels: tuple[str, ...] = ()
    one_in: int = 0


class ModelVote(NamedTuple):
    """Asks for a vote on a model. A client then makes a native job of it (`drafting/voted_models.py`)."""

    has_named_clock: bool
    more_memory_bytes: int


@dataclass(frozen=True, kw_only=True)
class Draft:
    """A job before it is sealed. `dependencies` are the modules that the program lists, in its order. `input` holds the
    packed inputs if there are several `elements`. A private input has all three `protections`, or the draft is
    refused. `left_open` names the limits, and maybe the proof, that `Client.fit` may lower. With `profile`,
    it may also give up the vote on a function that is not exact. `choices` are
    programs with their bytes that do the same work, the best first: it takes one that providers have."""

    program: Program
    module: bytes = field(repr=False)
    dependencies: tuple[bytes, ...] = field(repr=False)
    input: bytes = field(repr=False)
    elements: int
    private: bool
    protections: frozenset[str]
    arguments: tuple[str, ...]
    input_media: str
    output_media: str
    limits: model.JobLimits
    resources: Resources
    proof: Proof
    budget_micro: MicroCredits
    timeouts: Timeouts
    expires_in_ms: Millis
    regions: tuple[str, ...]
    demands: Demands
    call: ContractCall | None = None
    buy: Buy | None = None
    cause: Cause | None = None
    labels: JobLabels = UNLABELLED
    privacy: tuple[str, ...] = ()
    left_open: frozenset[str] = frozenset()
    name: str = field(default="", repr=False)
    """For the user's list of jobs. It stays with the client."""
    origin: Origin | None = field(default=None, repr=False, compare=False)
    on_unsent: OnUnsent | None = field(default=None, repr=False, compare=False)
    listed_name: str = ""
    """The name under which the node lists the job. The node and all who may see the job can read it."""
    finish: bytes = field(default=b"", repr=False)
    """What the client does with the outputs of a plan. It stays beside the job's keys."""
    split: SplitEnds | None = None
    model: ModelTerms | None = field(default=None, repr=False)
    vote: ModelVote | None = field(default=None, repr=False, compare=False)
    needs_catalogue_build: bool = False
    """The function is meant as a model of the catalogue, so an operator's own one of that name is refused."""
    local_files: tuple[LocalFile, ...] = field(default=(), repr=False)
    """The large inputs, sorted by path. They are not part of `input`: a run on this machine mounts them, and a client
    turns them into a data set before it submits the job."""
    continues: str = ""
    """The stopped job whose work this one finishes. It stays with the client."""
    data: tuple[DataUse, ...] = ()
    choices: tuple[tuple[Program, bytes], ...] = field(default=(), repr=False)
    lanes: ScriptLanes | None = field(default=None, repr=False, compare=False)
    """Of a script that may run natively. Until a client has chosen its lane, program and input may be incomplete."""
    usual_proof: Proof | None = None
    """The proof that the builder chose, if the user asked for none. While `proof` is this one, the job may run here."""
    is_placed: bool = False
    """Whether `client/placement.py` has decided between here and away."""
    started_ms: Millis | None = None
    """Where the guest's clock begins, if not at the sealing."""
    hold: Literal["named", "usual", "shrunk"] = "named"
    """Whether the user named the budget. If not, `Client.fit` may lower the fuel until the free credits cover it."""

    def __post_init__(self) -> None:
        self.require_protections()
        checked_name(self.listed_name)
        require_labels(self.cause, self.labels)
        if self.tier.is_split != (self.split is not None):  # `tier` refuses one that is not built
            fix = "name an .onnx file; in Python, use quorate.Split(model).draft(input)"
            raise ContradictoryOptions("only a model that was cut can be split", field="privacy", fix=fix)
        if self.data:
            kind_of(self.program).require_data_use(self.program, private=self.private)
        elif self.local_files:  # on this machine, a public job can read them too
            kind_of(self.program).require_data_use(self.program, private=True)

    @property
    def policy(self) -> FirstDemands:
        """The name of release 0.1.0 for a part of `demands`."""
        return FirstDemands.of(self.demands)

    @property
    def tier(self) -> Tier:
        tier = tier_named("private" if self.private else "public", self.privacy)
        return in_hardware(tier) if self.demands.launch_measurements else tier

    @property
    def seeks_quorum(self) -> bool:
        """Whether `Client.fit` chooses the size of a quorum."""
        return "proof" in self.left_open and kind_of(self.program).is_repeatable(self.program)

    @property
    def is_here(self) -> bool:
        return not method_of(self.proof).is_bought

    @property
    def variants(self) -> list[Draft]:
        """This draft with each of its choices."""
        return [
            replace(self, program=msgspec.structs.replace(program, given=self.program.given), module=module)
            for program, module in self.choices
        ] or [self]

    def require_protections(self) -> None:
        missing = [name for name in PROTECTIONS if self.private and name not in self.protections]
        if missing:
            raise InvalidField(
                "missing from a private job",
                field=missing[0],
                fix="a private job carries all three: .private_input(...).with_ownership_proof()",
            )
        if not self.private and self.protections:
            raise ContradictoryOptions(
                "a public input has none", field=min(self.protections), fix="give a private_input"
            )

    @property
    def modules(self) -> dict[Digest, bytes]:
        """The program's module and its dependencies, by their digests."""
        return {
            self.program.digest: self.module,
            **dict(zip(self.program.dependencies, self.dependencies, strict=True)),
        }

    @property
    def fingerprint(self) -> Digest:
        """Equal drafts have equal fingerprints. The fingerprint covers the plaintext, so it never leaves the client. It
        does not cover what was left open, because the network may have changed when the user asks again."""
        rest = {
            name: getattr(self, name)
            for name in self.__dataclass_fields__
            if name
            not in ("module", "dependencies", "input", "protections", "name", "listed_name", "hold", *self.left_open)
            and name not in ("origin", "on_unsent", "lanes", "vote", "needs_catalogue_build")
        }
        if not self.local_files:  # earlier releases have stored fingerprints without this field
            del rest["local_files"]
        if rest.pop("is_placed") and self.usual_proof and "proof" in rest:
            rest["proof"] = self.usual_proof
        # A preloaded edition changes with the starter, and a key must name its job also after an upgrade.
        rest["choices"] = tuple(choice for choice in self.choices if not is_preloaded(choice[0]))
        rest["program"] = replace(self, choices=rest["choices"]).variants[0].program
        limits = msgspec.structs.asdict(self.limits)
        rest["limits"] = {name: amount for name, amount in limits.items() if name not in self.left_open}
        given = rest.pop("split").fingerprint if self.split else blob_digest(self._own_input())
        rest |= {"seed": self.origin.seed} if self.origin and self.origin.seed else {}
        return digest("draft", msgspec.json.encode(rest, order="deterministic"), given)

    def _own_input(self) -> bytes:
        """The input without a script's starter, which changes with each release and with the times of the files.
        Of the settings of the second native edition, only the steps count, because nothing else names them."""
        if not (self.origin and self.origin.script):
            return self.input
        given = decode(self.input, RunInput)
        files = []
        for file in given.workspace.files:
            if file.path != given.workspace.name:
                files.append(file)
            elif file.path == SETTINGS_FILE:
                files.append(RunFile(file.path, msgspec.msgpack.encode(decode(file.content, RunSettings).steps)))
        workspace = msgspec.structs.replace(given.workspace, name=self.origin.script, files=tuple(files))
        return encode(msgspec.structs.replace(given, workspace=workspace))
