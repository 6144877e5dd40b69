"""Defines `Draft`, an immutable job before it is sealed or bound to a network. See `client/drafting/builder.py`."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Literal, NamedTuple

import msgspec

from quorate.client.records.draft_origin import OnUnsent, Origin
from quorate.client.script_variants import Choices, ScriptVariants
from quorate.crypto.digests import blob_digest, digest
from quorate.errors import ContradictoryOptions, InvalidField
from quorate.execute.containers.task import START_VARIABLE, entry_version
from quorate.execute.kinds import is_revised, is_v3_container, kind_of
from quorate.execute.native.editions import EDITIONS, entry_has_starter
from quorate.execute.runtimes.published import is_preloaded
from quorate.jobs.large_files import supports_large_results
from quorate.market.slot_waits import SLOT_WAIT_MS
from quorate.model import job as model
from quorate.model.buying import Buy
from quorate.model.contracts.contract_call import ContractCall
from quorate.model.demands import Demands, Proof, Timeouts, without_client_words
from quorate.model.job_listing import checked_name
from quorate.model.job_parts.dataset import DataUse
from quorate.model.job_parts.job_labels import UNLABELLED, Cause, JobLabels, require_labels
from quorate.model.job_parts.model_split import SplitTerms
from quorate.model.job_parts.resources import Resources
from quorate.model.program import Program
from quorate.model.runs.large_files import INLINE_TOTAL_BYTES_MAX, LocalFile
from quorate.model.runs.run_settings import SETTINGS_FILE, RunSettings
from quorate.model.runs.workspace import RUN_INPUT, RunFile, RunInput, Workspace
from quorate.model.serialization.codec import decode, encode
from quorate.model.units import AMOUNT_MAX, ROUNDS_MAX, Digest, Fuel, MicroCredits, Millis
from quorate.privacy.tier import Tier
from quorate.privacy.tiers import in_hardware, tier_named
from quorate.verify.methods import DEFAULT_FOR_ONE, VOTE, choose_proof, method_of, uses_check

if TYPE_CHECKING:
    from quorate.execute.models.split.worker_messages import TailNeeds
    from quorate.scripts.request import RunRequest

PROTECTIONS = ("commitment", "encryption", "ownership_proof")
FORMER_VOTE = Proof(method="quorum", replicas=4, threshold=3, one_in=1)
LAST_NAMED_EDITION = 5
"""In a fingerprint, each later native edition counts as this one, so that an upgrade renames no stored batch."""


class ResourceLimits(msgspec.Struct, frozen=True, kw_only=True):
    """The hard limits of one run of a program. A run that reaches a limit is stopped.

    Args:
        memory_bytes: The maximum memory, in bytes. Default: 64 MiB.
        fuel: The maximum computation, in units of about one instruction. Default: 10**10, or 10**9 for each run of an
            array.
        run_ms: The maximum running time, in milliseconds. Default: 30,000.
        output_bytes: The maximum size of the output, in bytes. Default: 1 MiB, or less for each run of a large array.

    Raises:
        InvalidField: A limit is not a positive integer.
    """

    memory_bytes: int = model.DEFAULT_LIMITS.memory_bytes
    fuel: int | None = None
    run_ms: int = model.DEFAULT_LIMITS.run_ms
    output_bytes: int | None = None

    def __post_init__(self) -> None:
        self.exact()

    def exact(self, elements: int = 1) -> model.JobLimits:
        """Return the limits with all defaults filled in, as the signed job states them.

        Args:
            elements: The number of runs in the job. Default: 1.
        """
        fuel, output = self.fuel, self.output_bytes
        if fuel is None:
            fuel = model.DEFAULT_LIMITS.fuel if elements == 1 else model.ELEMENT_FUEL_DEFAULT
        if output is None:
            output = min(model.DEFAULT_LIMITS.output_bytes, model.ARRAY_OUTPUT_BYTES_MAX // elements)
        amounts = {"memory_bytes": self.memory_bytes, "fuel": fuel, "run_ms": self.run_ms, "output_bytes": output}
        for name, amount in amounts.items():
            if type(amount) is not int or not 1 <= amount <= AMOUNT_MAX:
                raise InvalidField(
                    f"{repr(amount)[:40]} is not a valid value for this limit of the job",
                    field=name,
                    limit=f"1 to {AMOUNT_MAX}",
                    fix="pass an integer within the limit",
                )
        return model.JobLimits(
            memory_bytes=self.memory_bytes, fuel=Fuel(fuel), run_ms=Millis(self.run_ms), output_bytes=output
        )


@dataclass(frozen=True, kw_only=True)
class SplitEnds:
    """The parts of a split model that stay with the client, while a job runs the middle layers.

    `model` identifies the privacy budget that the job uses. `tail` holds the last layers, and `needs` their other
    inputs. `fingerprint` identifies the input before noise was added to it.
    """

    terms: SplitTerms
    model: Digest
    tail: bytes = field(repr=False)
    tail_digest: Digest
    needs: TailNeeds = field(repr=False)
    fingerprint: Digest = field(repr=False)


class ModelTerms(msgspec.Struct, frozen=True):
    """The settings of a model job that only the client has: the names of the model's classes, and the spot check rate.
    The client reruns one in `one_in` jobs itself, or none if that is 0."""

    labels: tuple[str, ...] = ()
    one_in: int = 0


class ModelVote(NamedTuple):
    """Requests that providers vote on a model's result, which needs a native job (`drafting/voted_models.py`) with
    `more_memory_bytes` of extra memory. `has_named_clock` is true if the user set the transfer timeout or expiry."""

    has_named_clock: bool
    more_memory_bytes: int
    is_random: bool = False


class SlotWait(NamedTuple):
    """Marks a draft whose transfer timeout is the default, which includes a long wait for a free slot.

    `least_transfer_ms` is the time for the transfer alone. `extends_expiry` is false if the user has set the expiry.
    """

    least_transfer_ms: int
    extends_expiry: bool


@dataclass(frozen=True, kw_only=True)
class Draft:
    """A complete job that has not been encrypted, signed or submitted yet. `Builder.build` creates it.

    A draft is immutable and belongs to no network. Pass it to `Client.quote`, `Client.submit` or `Client.run`.

    Attributes:
        program: The description of the program, with its kind and digest.
        module: The bytes of the program. Empty if providers already have it.
        dependencies: The bytes of the modules that the program imports, in the order in which it lists them.
        input: The plaintext input. For an array, it contains all inputs in packed form.
        elements: The number of runs: 1 unless the job is an array.
        private: Whether the input will be encrypted.
        protections: For a private job, all of `commitment`, `encryption` and `ownership_proof`. Otherwise empty.
        arguments: The command-line arguments of a job without files. They are sealed if the input is.
        input_media: The media type of the input, or empty for any.
        output_media: The media type of the output, or empty for any.
        limits: The limits of each run.
        resources: The hardware that a provider must have.
        proof: How the result is checked, and by how many providers.
        budget_micro: The maximum that may be held in escrow, in micro-credits.
        timeouts: The timeout of each phase, in milliseconds.
        expires_in_ms: How long the job stays valid after submission, in milliseconds.
        regions: The only regions in which providers may be, or empty for any.
        demands: Further requirements on providers and on the network.
        call: The contract call, if the job is one.
        buy: How the job is bought, or None for the standing prices.
        cause: The step of a case that started the job, if any.
        labels: What the job is about, for policies.
        privacy: The requested privacy tiers beyond encryption.
        left_open: The names of the limits that `Client.fit` may lower. With `proof` it may also shrink the quorum, and
            with `profile` it may drop the vote on a function whose results differ between machines.
        name: The name in your own list of jobs. No other machine can read it.
        origin: Where on this machine the job was drafted. It stays on this machine.
        on_unsent: What to do if the script needs files that were not uploaded.
        request: What the user has asked for, with the files that they have agreed to send. It stays on this machine.
        listed_name: The name under which the node lists the job. The node and everyone who may see the job can read it.
        finish: For a job on secret shares, the steps that the client applies to the outputs. It is stored with the
            job's keys.
        split: For the middle part of a split model, the parts that stay on this machine.
        model: For a model, the names of its classes and how often the client checks a result.
        vote: Set if providers are to vote on the result of a model.
        needs_catalogue_build: The function must be the catalogue's model, not an operator's own function of that name.
        local_files: Large input files, sorted by path. They are not part of `input`: a local run mounts them, and a
            client turns them into a data set before it submits the job.
        continues: The id of the stopped job whose work this one finishes. It stays on this machine.
        data: The data sets that the job reads.
        choices: Equivalent programs with their bytes, the best first. `Client.fit` chooses one that providers have.
        named_choices: For a container, the programs from which its fingerprint is computed, because stored keys and
            batches are named by them. They are never submitted.
        lanes: The execution modes of a script that may run natively. Until a client has chosen one, `program` and
            `input` may be incomplete.
        names_only_replicas: Whether you set the number of replicas, but no proof method.
        usual_proof: The proof method that the builder chose if you specified none. While `proof` equals it, the job may
            run on your own node.
        is_placed: Whether the client has decided between your own node and the network.
        started_ms: The time at which the program's clock starts, in milliseconds since 1970. None means the time of
            submission.
        spare_micro: What `Client.fit` adds to a default budget, so that a check can pay a majority in a dispute.
        hold: `named` if you set the budget. Otherwise `Client.fit` may lower the fuel until your free credits cover it,
            and then sets `shrunk`.
        needs_fit: Whether the client still has to call `Client.fit` before it submits the job. For internal use.
        slot_wait: Set if you left both the transfer timeout and the wait open. `timeouts.transfer_ms` then includes the
            default wait, which the client fits to the network and, from protocol 14 on, signs as `wait_ms`.
        votes_on_files: Whether the vote covers only the exit code and the files that the input's patterns name.
        scratch_bytes: The size that the run's files may have on a provider's disk, which `Client.fit` chooses. With 0,
            they count as memory.
        segment: The job's number in a chain of checkpoints, counted from 1, or 0 if it is not part of one.
        seed: For a WASI program whose input has no seed, the number from `Builder.seed`, or `fresh` if each submission
            draws its own.
    """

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
    origin: Origin | None = field(default=None, repr=False, compare=False)
    on_unsent: OnUnsent | None = field(default=None, repr=False, compare=False)
    listed_name: str = ""
    finish: bytes = field(default=b"", repr=False)
    split: SplitEnds | None = None
    model: ModelTerms | None = field(default=None, repr=False)
    vote: ModelVote | None = field(default=None, repr=False, compare=False)
    needs_catalogue_build: bool = False
    local_files: tuple[LocalFile, ...] = field(default=(), repr=False)
    continues: str = ""
    data: tuple[DataUse, ...] = ()
    choices: tuple[tuple[Program, bytes], ...] = field(default=(), repr=False)
    named_choices: tuple[tuple[Program, bytes], ...] = field(default=(), repr=False)
    lanes: ScriptVariants | None = field(default=None, repr=False, compare=False)
    usual_proof: Proof | None = None
    names_only_replicas: bool = False
    is_placed: bool = False
    started_ms: Millis | None = None
    hold: Literal["named", "usual", "shrunk"] = "named"
    spare_micro: int = 0
    request: RunRequest | None = field(default=None, repr=False, compare=False)
    needs_fit: bool = field(default=False, repr=False, compare=False)
    slot_wait: SlotWait | None = field(default=None, repr=False)
    votes_on_files: bool = False
    scratch_bytes: int = field(default=0, repr=False)
    segment: int = field(default=0, repr=False)
    seed: int | Literal["fresh"] | None = field(default=None, repr=False)

    def __post_init__(self) -> None:
        self.require_protections()
        checked_name(self.listed_name)
        require_labels(self.cause, self.labels)
        if self.tier.is_split != (self.split is not None):  # `tier` raises for an unsupported tier
            fix = "pass an .onnx file; in Python, use quorate.Split(model).draft(input)"
            raise ContradictoryOptions(
                "the privacy tier split and a model that was cut into parts can only be used together",
                field="privacy",
                fix=fix,
            )
        if self.data:
            kind_of(self.program).require_data_use(self.program, private=self.private)
        elif self.local_files:  # in a local run, a public job can read them too
            kind_of(self.program).require_data_use(self.program, private=True)

    @property
    def tier(self) -> Tier:
        """The privacy tier of the job.

        For internal use.
        """
        tier = tier_named("private" if self.private else "public", self.privacy)
        return in_hardware(tier) if self.demands.launch_measurements else tier

    @property
    def seeks_quorum(self) -> bool:
        """Whether `Client.fit` may choose how many providers run the job and vote on its result.

        It may if you specified no proof method, and the program gives the same result in every run.
        """
        return "proof" in self.left_open and kind_of(self.program).is_repeatable(self.program)

    @property
    def can_use_disk(self) -> bool:
        """Whether the job is of a kind whose files can be on a provider's disk.

        For internal use.
        """
        is_large = self.limits.output_bytes > INLINE_TOTAL_BYTES_MAX
        return is_large and supports_large_results(self.program, self.elements, self.tier)

    @property
    def is_here(self) -> bool:
        """Whether your own node runs the job, so that nothing is bought."""
        return not method_of(self.proof).is_bought

    @property
    def variants(self) -> list[Draft]:
        """The alternative forms of this job, of which the client picks one that the providers can run.

        A script can run on several builds of its runtime, which `choices` lists. Each variant is a copy of this draft
        with one of them as its program. Without `choices`, the list contains only this draft.
        """
        return [
            replace(self, program=msgspec.structs.replace(program, given=self.program.given), module=module)
            for program, module in self.choices
        ] or [self]

    def note_choice(self) -> None:
        """Tell the user, once, what follows from the program that was chosen among `choices`. For internal use."""
        if self.request:
            self.request.on_chosen(self.program.entry)

    def require_protections(self) -> None:
        """Raise a UserError unless a private job has all three protections, and a public one has none.

        The builder's `private_input(...).with_ownership_proof()` sets them. For internal use.
        """
        missing = [name for name in PROTECTIONS if self.private and name not in self.protections]
        if missing:
            raise InvalidField(
                f"a private job needs the protection {missing[0]}, which is missing",
                field=missing[0],
                fix="add all three protections: .private_input(...).with_ownership_proof()",
            )
        if not self.private and self.protections:
            raise ContradictoryOptions(
                "a job with a public input cannot have the protections of a private one",
                field=min(self.protections),
                fix="use private_input() instead",
            )

    @property
    def waits_by_default(self) -> bool:
        """Whether the transfer timeout is still the default, with its wait for a free slot. For internal use."""
        return self.slot_wait is not None and self.timeouts.transfer_ms == SLOT_WAIT_MS

    def with_slot_wait(self, *, extends_expiry: bool) -> Draft:
        """Return the draft with its transfer timeout raised to the default. For internal use."""
        if self.timeouts.transfer_ms >= SLOT_WAIT_MS:
            return self
        wait = SlotWait(self.timeouts.transfer_ms, extends_expiry)
        return replace(self._with_transfer_timeout(SLOT_WAIT_MS, extends_expiry), slot_wait=wait)

    def without_slot_wait(self, transfer_ms: int = 0) -> Draft:
        """Return the draft with `transfer_ms`, or only the time for the transfer itself, in place of the default
        transfer timeout. A timeout that the user has set stays. For internal use.
        """
        plain = replace(self, slot_wait=None)
        if self.slot_wait is None or not self.waits_by_default:
            return plain
        return plain._with_transfer_timeout(transfer_ms or self.slot_wait.least_transfer_ms, self._expiry_covers_wait)

    def with_longer_transfer(self, more_ms: int) -> Draft:
        """Return the draft with `more_ms` more time for the transfer itself. For internal use."""
        plain = self.without_slot_wait()
        longer = plain._with_transfer_timeout(plain.timeouts.transfer_ms + more_ms, extends_expiry=True)
        return longer.with_slot_wait(extends_expiry=self._expiry_covers_wait) if self.waits_by_default else longer

    @property
    def _expiry_covers_wait(self) -> bool:
        """Whether the expiry was extended for the wait, and has not been replaced by an earlier one since."""
        was_extended = self.slot_wait is not None and self.slot_wait.extends_expiry
        return was_extended and self.expires_in_ms > ROUNDS_MAX * SLOT_WAIT_MS

    def _with_transfer_timeout(self, transfer_ms: int, extends_expiry: bool) -> Draft:
        timeouts = msgspec.structs.replace(self.timeouts, transfer_ms=Millis(transfer_ms))
        more_ms = transfer_ms - self.timeouts.transfer_ms if extends_expiry else 0
        return replace(self, timeouts=timeouts, expires_in_ms=Millis(self.expires_in_ms + ROUNDS_MAX * more_ms))

    @property
    def modules(self) -> dict[Digest, bytes]:
        """The bytes of the job's program and of its dependencies, by their hashes."""
        return {
            self.program.digest: self.module,
            **dict(zip(self.program.dependencies, self.dependencies, strict=True)),
        }

    @property
    def fingerprint(self) -> Digest:
        """A digest that is the same for equal drafts, with which the client recognizes a repeated submission.

        It covers the plaintext, so it never leaves this machine. It does not cover `left_open`, because the network may
        have changed by the next submission.
        """
        if self.slot_wait:  # ignored, so that idempotency keys from 0.6.0 and earlier still match
            return self.without_slot_wait().fingerprint
        if self.names_only_replicas:  # stored keys have the vote, which release 0.8.0 chose for that
            proof = choose_proof(VOTE, self.proof.replicas) if uses_check(self.proof) else self.proof
            return replace(self, proof=proof, names_only_replicas=False).fingerprint
        if self.usual_proof and uses_check(self.usual_proof):  # stored keys and maps have the default of release 0.8.0
            former = FORMER_VOTE if "proof" in self.left_open else choose_proof(DEFAULT_FOR_ONE)
            proof = former if self.proof == self.usual_proof else self.proof
            return replace(self, proof=proof, usual_proof=former).fingerprint
        if self.named_choices:
            return as_named(self).fingerprint
        older = tuple(choice for choice in self.choices if not is_v3_container(choice[0]))
        if 0 < len(older) < len(self.choices):  # a container is named by its oldest entry
            return replace(self, choices=older).fingerprint
        older = tuple(choice for choice in self.choices if not is_revised(choice[0]))
        if 0 < len(older) < len(self.choices):
            return self._build_unrevised(older).fingerprint
        rest = {
            name: getattr(self, name)
            for name in self.__dataclass_fields__
            if name
            not in ("module", "dependencies", "input", "protections", "name", "listed_name", "hold", *self.left_open)
            and name not in ("origin", "on_unsent", "request", "lanes", "vote", "needs_catalogue_build", "slot_wait")
        }
        del (
            rest["scratch_bytes"],
            rest["spare_micro"],
        )  # they follow the offers, which may have changed by the next submission
        if not self.local_files:  # earlier releases have stored fingerprints without this field
            del rest["local_files"]
        if "proof" in rest and uses_check(self.proof):  # release 0.8.0 named it as so many unchecked copies
            rest |= {
                "proof": msgspec.structs.replace(self.proof, method="trust", replicas=1, one_in=1),
                "copies": self.proof.replicas,
            }
        if not isinstance(self.seed, int):  # a repeated submission finds the job, with the seed that it has drawn
            del rest["seed"]
        del rest["names_only_replicas"]
        del rest["needs_fit"]  # a draft is the same job before and after `Client.fit`
        del rest["votes_on_files"]  # they lack this field too, and the input has the patterns
        del rest["named_choices"]  # `as_named` has put them into `choices`
        del rest["segment"]  # the input has this number too
        if "demands" in rest:
            rest["demands"] = without_client_words(self.demands)
        if rest.pop("is_placed") and self.usual_proof and "proof" in rest:
            rest["proof"] = self.usual_proof
        # Ignore editions with preloaded modules: they change between releases, and idempotency keys must still match.
        kept = (choice for choice in self.choices if not is_preloaded(choice[0]))
        rest["choices"] = tuple((_with_named_edition(program), module) for program, module in kept)
        rest["program"] = replace(self, choices=rest["choices"]).variants[0].program
        limits = msgspec.structs.asdict(self.limits)
        rest["limits"] = {name: amount for name, amount in limits.items() if name not in self.left_open}
        given = rest.pop("split").fingerprint if self.split else blob_digest(self._own_input())
        rest |= {"seed": self.origin.seed} if self.origin and self.origin.seed else {}
        return digest("draft", msgspec.json.encode(rest, order="deterministic"), given)

    def _build_unrevised(self, choices: tuple[tuple[Program, bytes], ...]) -> Draft:
        """Return a container's draft as release 0.5.0 built it (without the flag `v2`), so its idempotency key
        matches."""
        given = decode(self.input, RunInput)
        variables = tuple(one for one in given.workspace.environment if not one.startswith(f"{START_VARIABLE}="))
        workspace = msgspec.structs.replace(given.workspace, environment=variables)
        content = encode(msgspec.structs.replace(given, workspace=workspace))
        return replace(self, program=choices[0][0], choices=choices if choices[1:] else (), input=content)

    def _own_input(self) -> bytes:
        """Return the input without the starter (Quorate's code that launches a script), which changes with each release
        and with file times. Of a native job's `RunSettings`, only the steps are kept, as no other field records
        them. A seed is omitted too, because each draft has another, and the tree, because stored keys lack it."""
        if self.origin is None or self.input_media != RUN_INPUT:
            return self.input
        given = decode(self.input, RunInput)
        if not self.origin.script:
            unseeded = msgspec.structs.replace(restore_variables(given.workspace, self.origin), seed=b"", tree=None)
            return encode(msgspec.structs.replace(given, workspace=unseeded))
        files = []
        for file in given.workspace.files:
            if file.path != given.workspace.name:
                files.append(file)
            elif file.path == SETTINGS_FILE:
                files.append(RunFile(file.path, msgspec.msgpack.encode(decode(file.content, RunSettings).steps)))
        workspace = msgspec.structs.replace(given.workspace, name=self.origin.script, files=tuple(files), tree=None)
        return encode(msgspec.structs.replace(given, workspace=workspace))


def _with_named_edition(program: Program) -> Program:
    if not entry_has_starter(program.entry):
        return program
    for edition in EDITIONS[LAST_NAMED_EDITION:]:
        if program.entry.startswith(edition.entry()):
            entry = program.entry.replace(edition.entry(), EDITIONS[LAST_NAMED_EDITION - 1].entry())
            return msgspec.structs.replace(program, entry=entry)
    return program


def restore_variables(workspace: Workspace, origin: Origin | None) -> Workspace:
    """Return a container's workspace with the variables by which stored keys, batches and chains name it."""
    if not (origin and origin.named_variables):
        return workspace
    environment = []
    for entry in workspace.environment:
        name = entry.partition("=")[0]
        if name not in origin.named_variables:
            environment.append(entry)
        elif value := origin.named_variables[name]:
            environment.append(f"{name}={value}")
    return msgspec.structs.replace(workspace, environment=tuple(environment))


def as_named(draft: Draft) -> Draft:
    """Return the draft with the programs by which stored keys, batches and chains name it. It must not be submitted."""
    if not draft.named_choices:
        return draft
    program, module = find_oldest_entry(draft.named_choices)
    program = msgspec.structs.replace(program, given=draft.program.given)
    return replace(draft, program=program, module=module, choices=draft.named_choices, named_choices=())


def find_oldest_entry(choices: Choices) -> tuple[Program, bytes]:
    return min(choices, key=lambda choice: entry_version(choice[0].entry))


def select_large_entries(choices: Choices) -> Choices:
    """Return the programs of a container that allow large files and limits. Only these name a job that needs them."""
    return tuple(choice for choice in choices if is_v3_container(choice[0]))
