"""A clause as the program knows it. `parser.py` makes one from a file. Names are replaced by the DIDs and ids that they
stand for, and spans of time by milliseconds."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal

import msgspec

from quorate.errors import BadText
from quorate.model.program import NATIVE
from quorate.model.users.grant import DID
from quorate.products.clauses.rules.log_entries import EntryLabels, FileName, file_name
from quorate.texts.authorities import Authorities
from quorate.texts.cel import Condition, Edition, Expression, WholeNumber

LATE = "late"
"""The name of the step in the table [late]."""
SALT = ".salt"
"""The salt of the pinned file PATH lies beside it, in PATH.salt."""
WHEEL_LISTS = {NATIVE: ".wheels"}
"""The script PATH of a step in this runtime has its wheels listed beside it, in PATH.wheels."""
SEALED_SOURCE = "sealed"
"""The source of a private file of the owner. It is no privacy tier."""


class Trigger(msgspec.Struct, frozen=True, kw_only=True):
    """`source` is the source of the events, the cron line of a schedule, or the name of the clause before. `ends` are
    the ends of that clause's cases that count. A forecast names its time in the field `at` of its data, and its case
    starts `lead_ms` before that time, or at once if `lead_ms` is None."""

    kind: Literal["event", "schedule", "after", "forecast"]
    source: str
    senders: tuple[str, ...] = ()
    when: Condition | None = None
    late_ms: int
    missed: Literal["last", "none"] = "last"
    ends: tuple[str, ...] = ()
    at: str = ""
    lead_ms: int | None = None


class Input(msgspec.Struct, frozen=True):
    """The file `name` of a step, or its standard input if `name` is "stdin". `source` is `event`, `event.data`,
    `steps.NAME`, `file` or `sealed`. The last two lie beside the clause, under `name`."""

    name: str
    source: str

    @property
    def step(self) -> str:
        """The step whose output this is, if any."""
        return self.source.removeprefix("steps.") if self.source.startswith("steps.") else ""

    @property
    def is_sealed(self) -> bool:
        return self.source == SEALED_SOURCE


class Demand(msgspec.Struct, frozen=True):
    """The program of a step must have a credential of this type from one of these issuers."""

    type: str
    issuers: tuple[str, ...]


class Step(msgspec.Struct, frozen=True, kw_only=True):
    """`program` is the path of a script or module, the name of a function, or the function of `contract` that a call
    runs. `arguments` are words for a program, and `values` give the arguments of a call. `budget_micro` is the most
    that the job may cost. A payment is `amount` from `contract` to the account `to`. Ids are in hex. `pins` are the
    sealed inputs that the signatures bind. If there are `operators`, only their providers may run the job. `discloses`
    says what the witnesses of a payment get of the private steps that it rests on. A `proved` step runs `function` of
    the bytecode `program` with `values`, and has a proof of that run. `once_for` names the fields of the event that
    a payment is tied to."""

    name: str
    kind: Literal["script", "module", "function", "proved", "call", "pay"]
    program: str = ""
    function: str = ""
    runtime: str = ""
    arguments: tuple[str, ...] = ()
    inputs: tuple[Input, ...] = ()
    proof: str = "quorum"
    private: bool = False
    budget_micro: int | None = None
    fuel: int | None = None
    memory_bytes: int | None = None
    go_on: Condition | None = None
    show: str = ""
    within_ms: int | None = None
    data_class: str = ""
    purpose: str = ""
    credentials: tuple[Demand, ...] = ()
    pins: tuple[str, ...] = ()
    operators: tuple[str, ...] = ()
    discloses: Literal["inputs", "outputs"] = "inputs"
    contract: str = ""
    values: tuple[Expression, ...] = ()
    to: str = ""
    amount: WholeNumber | None = None
    amount_micro_max: int | None = None
    edition: Edition = 1
    once_for: tuple[str, ...] = ()

    @property
    def wheels(self) -> str:
        """The path of the list of its wheels. Empty unless it runs natively."""
        return self.program + WHEEL_LISTS[self.runtime] if self.runtime in WHEEL_LISTS else ""


class Clause(msgspec.Struct, frozen=True, kw_only=True):
    """`digest` is the SHA-256 of the text. `files` has the SHA-256 of every program and `file` input, by its path. For
    a pinned file it has that of its salt and its content. A
    higher `priority` starts first. `fork_of` is the digest of the clause from which this one was copied."""

    name: str
    version: int
    digest: FileName
    region: str
    domain: str
    risk: str
    priority: int
    authorities: Authorities
    on: Trigger
    keep_ms: int
    steps: tuple[Step, ...]
    late: Step | None
    show: str
    names: Mapping[str, str]
    files: Mapping[str, FileName]
    fork_of: str

    @property
    def id(self) -> str:
        return f"{self.name}@{self.version}"

    @property
    def all_steps(self) -> tuple[Step, ...]:
        return (*self.steps, self.late) if self.late else self.steps

    @property
    def edition(self) -> Edition:
        """That of its conditions."""
        return self.steps[0].edition

    @property
    def expressions(self) -> tuple[Expression, ...]:
        of_steps = (each for step in self.all_steps for each in (step.go_on, step.amount, *step.values))
        return tuple(filter(None, (self.on.when, *of_steps)))

    @property
    def public_paths(self) -> tuple[str, ...]:
        """The public files. The signatures bind them."""
        programs = (step.program for step in self.all_steps if step.kind in ("script", "module", "proved"))
        wheels = (step.wheels for step in self.all_steps if step.wheels)
        return tuple(sorted({*programs, *wheels, *self._paths("file")}))

    @property
    def sealed_paths(self) -> tuple[str, ...]:
        """The owner's private files. The text has no plain digest of them, because that would confirm a guess."""
        return tuple(sorted(self._paths(SEALED_SOURCE)))

    @property
    def pinned_paths(self) -> tuple[str, ...]:
        """The sealed files that the signatures bind, by a salted digest."""
        return tuple(sorted({path for step in self.all_steps for path in step.pins}))

    @property
    def unpinned_paths(self) -> tuple[str, ...]:
        """The sealed files that the office chooses alone."""
        return tuple(path for path in self.sealed_paths if path not in self.pinned_paths)

    @property
    def salt_paths(self) -> tuple[str, ...]:
        return tuple(path + SALT for path in self.pinned_paths)

    @property
    def cost_micro_max(self) -> int | None:
        """The most that the jobs of one attempt cost. None if a job has no budget."""
        budgets = [step.budget_micro for step in self.all_steps if step.kind != "pay"]
        return None if None in budgets else sum(filter(None, budgets))

    def step(self, name: str) -> Step:
        for step in self.all_steps:
            if step.name == name:
                return step
        limit = ", ".join(step.name for step in self.all_steps)
        raise BadText(f"{self.id} has no step {name[:48]!r}", field="step", limit=limit)

    def labels(self, step: Step | None = None) -> EntryLabels:
        model = step.program if step and step.program else "-"
        return EntryLabels(clause=self.id, region=self.region, domain=self.domain, risk=self.risk, model=model)

    def name_of(self, did_or_id: str) -> str:
        """What the clause calls a signer, an account or a contract."""
        spellings = (did_or_id, DID + did_or_id)
        return next((name for name, value in self.names.items() if value in spellings), did_or_id)

    def require_files(self, contents: Mapping[str, bytes]) -> None:
        """Raises BadText unless `contents` has every file of the clause, with the digest that was signed."""
        for path in (*self.public_paths, *self.salt_paths, *self.sealed_paths):
            if path not in contents:
                raise BadText(f"{self.id} needs this file", field=path, fix="put the file beside the clause")
            if path in self.files and self.digest_of(path, contents) != self.files[path]:
                fix = "restore the file, or have the authorities sign again"
                raise BadText(f"the file differs from the one whose digest is in {self.id}", field=path, fix=fix)

    def digest_of(self, path: str, contents: Mapping[str, bytes]) -> FileName:
        """What [files] has to say of this file."""
        return file_name((contents[path + SALT] if path in self.pinned_paths else b"") + contents[path])

    def _paths(self, source: str) -> set[str]:
        return {each.name for step in self.all_steps for each in step.inputs if each.source == source}
