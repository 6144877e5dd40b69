"""The options of `@quorate.job`, which have the same meaning as those of `quorate run`."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Annotated, TypedDict

import msgspec

from quorate.client.data.source_changes import find_current_set
from quorate.client.drafting.builder import Builder
from quorate.client.drafting.defaults import AskedLimits
from quorate.client.drafting.request_to_job import RunRequest
from quorate.client.keys.keyring import keyring_of
from quorate.environments.version_options import version_options
from quorate.errors import ContradictoryOptions, InvalidField
from quorate.files.local_paths import require_local
from quorate.home.config import home_folder
from quorate.model.buying import WAYS
from quorate.model.demands import ProofMethod
from quorate.model.units import HOUR_MS, MIB
from quorate.privacy.tiers import tier_called
from quorate.verify.methods import method_named

_Positive = Annotated[int, msgspec.Meta(gt=0)]
PathName = str | os.PathLike[str]


class JobOptions(TypedDict, total=False):
    """The keyword parameters of `quorate.job`, for the methods that override only some of them."""

    files: Sequence[PathName]
    dirs: Sequence[PathName]
    data: Sequence[str]
    env: Mapping[str, str]
    send_needed: bool
    skip_missing: bool
    out: PathName | None
    name: str
    runtime: str
    cores: int | None
    same_processor: bool
    seed: int | None
    as_of: str
    nearest_versions: bool
    packages_from: PathName | None
    memory_mib: int | None
    fuel: int | None
    hours: float | None
    public: bool
    privacy: str
    allow: Sequence[str]
    measurements: Sequence[str]
    proof: ProofMethod | None
    replication: int | None
    operators: Sequence[str]
    budget: int | None
    bond: int | None
    buy: str
    price: int | None
    home: PathName | None
    here: bool
    away: bool
    parts: int | None
    shared_interpreter: bool
    receipts: PathName | None


class FunctionOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The validated options of `quorate.job`, whose docstring explains each of them."""

    files: list[str] = []
    dirs: list[str] = []
    data: list[str] = []
    env: dict[str, str] = {}
    send_needed: bool = False
    skip_missing: bool = False
    out: str | None = None
    name: str = ""
    runtime: str = ""
    cores: _Positive | None = None
    same_processor: bool = False
    seed: int | None = None
    as_of: str = ""
    nearest_versions: bool = False
    packages_from: str | None = None
    memory_mib: _Positive | None = None
    fuel: _Positive | None = None
    hours: Annotated[float, msgspec.Meta(gt=0, le=10**6)] | None = None
    public: bool = False
    privacy: str = ""
    allow: list[str] = []
    measurements: list[str] = []
    proof: ProofMethod | None = None
    replication: _Positive | None = None
    operators: list[str] = []
    budget: _Positive | None = None
    bond: _Positive | None = None
    buy: str = "now"
    price: _Positive | None = None
    home: str | None = None
    here: bool = False
    away: bool = False
    parts: _Positive | None = None
    shared_interpreter: bool = False
    receipts: str | None = None

    def changed(self, options: Mapping[str, object]) -> FunctionOptions:
        """Return a copy with these options changed. Raises InvalidField for an unknown option or a wrong type."""
        types, checked = {field.name: field.type for field in msgspec.structs.fields(self)}, {}
        for name, value in options.items():
            if name not in types:
                raise InvalidField(
                    "there is no such option for running a function remotely",
                    field=name,
                    limit=", ".join(types),
                    fix="use one of these options",
                )
            try:
                checked[name] = msgspec.convert(msgspec.to_builtins(value, enc_hook=os.fspath), types[name])
            except (TypeError, msgspec.ValidationError) as error:
                fix = 'write it like quorate.job(files=["sales.csv"], memory_mib=512)'
                raise InvalidField(str(error).replace("`array`", "a list"), field=name, fix=fix) from None
        for name in ("out", "receipts"):
            require_local(checked.get(name), name)
        return msgspec.structs.replace(self, **checked)

    @property
    def limits(self) -> AskedLimits:
        run_ms = None if self.hours is None else max(1, round(self.hours * HOUR_MS))
        return AskedLimits(memory_bytes=self.memory_mib and self.memory_mib * MIB, fuel=self.fuel, run_ms=run_ms)

    def request(self, program: str, inputs: Sequence[bytes], note: Callable[[str], None]) -> RunRequest:
        if self.send_needed and self.skip_missing:
            raise ContradictoryOptions(
                "the options send_needed and skip_missing cannot be used together",
                field="send_needed",
                fix="omit one of them",
            )
        packages_from = None if self.packages_from is None else Path(self.packages_from)
        return RunRequest(
            program=program,
            files=self.files,
            folders=self.dirs,
            data=[find_current_set(keyring_of(home_folder(self.home or "")), name, self.allow) for name in self.data],
            environment=self.env,
            inputs=inputs,
            runtime=self.runtime,
            cores=self.cores,
            same_processor=self.same_processor,
            seed=self.seed,
            allow=self.allow,
            takes_variables=self.here,
            has_real_clock=self.here or not method_named(self.proof or "").is_compared,
            versions=version_options(self.as_of, self.nearest_versions, packages_from, Path(program).parent),
            public=self.public,
            limits=self.limits,
            needed="send" if self.send_needed else "skip" if self.skip_missing else "ask",
            readers="" if self.here else "Everyone on the network can read them" if self.public else RunRequest.readers,
            note=note,
        )

    def applied(self, builder: Builder) -> Builder:
        builder.operators(*self.operators).name(self.name).allow(*self.allow)
        if self.bond:
            builder.bond(self.bond)
        if self.measurements:
            builder.measurements(*self.measurements)
        if self.buy in WAYS and WAYS[self.buy].hold != "firm":
            fix = "run a script with quorate run, or a draft with Client.run"
            raise ContradictoryOptions("a function call cannot resume after it is preempted", field="buy", fix=fix)
        builder.buy(self.buy, price_micro=self.price)
        if self.privacy:
            tier = tier_called(self.privacy)
            if not tier.enclave or self.public or self.here:
                fix = "use privacy enclave, without public and here; for secret shares, use @qs.program"
                raise ContradictoryOptions(
                    f"a function cannot run with privacy {self.privacy} and these options", field="privacy", fix=fix
                )
            builder.privacy(*tier.privacy)
        if self.away and self.here:
            raise ContradictoryOptions(
                "the option away cannot be used together with here", field="away", fix="omit one of them"
            )
        if self.receipts and self.here:
            raise ContradictoryOptions(
                "a run on this machine has no receipt", field="receipts", fix="omit either receipts or here"
            )
        if self.away:
            builder.away()
        if self.proof is not None:
            builder.proof(self.proof)
        if self.replication is not None:
            builder.replication(self.replication)
        return builder if self.budget is None else builder.budget(self.budget)
