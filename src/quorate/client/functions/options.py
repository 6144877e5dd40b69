"""The options of `@quorate.job`. They mean what the options of `quorate run` mean."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Annotated

import msgspec

from quorate.client.drafting.builder import Builder
from quorate.client.drafting.defaults import AskedLimits
from quorate.client.drafting.request_to_job import RunRequest
from quorate.client.drafting.version_options import version_options
from quorate.client.keyring import keyring_of
from quorate.errors import ContradictoryOptions, InvalidField
from quorate.model.buying import WAYS
from quorate.model.demands import ProofMethod
from quorate.model.units import HOUR_MS, MIB
from quorate.node.config import home_folder
from quorate.privacy.tiers import tier_called

_Positive = Annotated[int, msgspec.Meta(gt=0)]


class FunctionOptions(msgspec.Struct, frozen=True, kw_only=True):
    """Limits hold for each call. `out` is the folder for the files that calls write. `home` is the folder of the
    network, by default QUORATE_HOME. `here` runs the calls on this machine, and `away` never does. A `map` is split
    into at least so many `parts`. With `shared_interpreter`, its calls do not start from a clean state. `receipts` is a
    folder for the receipt of each job."""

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
        """Raises InvalidField for an option that does not exist or has another type."""
        types, checked = {field.name: field.type for field in msgspec.structs.fields(self)}, {}
        for name, value in options.items():
            if name not in types:
                raise InvalidField("no such option", field=name, limit=", ".join(types), fix="use one of them")
            try:
                checked[name] = msgspec.convert(msgspec.to_builtins(value, enc_hook=os.fspath), types[name])
            except (TypeError, msgspec.ValidationError) as fault:
                fix = 'such as quorate.job(files=["sales.csv"], memory_mib=512)'
                raise InvalidField(str(fault).replace("`array`", "a list"), field=name, fix=fix) from None
        return msgspec.structs.replace(self, **checked)

    @property
    def limits(self) -> AskedLimits:
        run_ms = None if self.hours is None else max(1, round(self.hours * HOUR_MS))
        return AskedLimits(memory_bytes=self.memory_mib and self.memory_mib * MIB, fuel=self.fuel, run_ms=run_ms)

    def request(self, program: str, inputs: Sequence[bytes], note: Callable[[str], None]) -> RunRequest:
        if self.send_needed and self.skip_missing:
            raise ContradictoryOptions("given with skip_missing", field="send_needed", fix="give one of them")
        packages_from = None if self.packages_from is None else Path(self.packages_from)
        return RunRequest(
            program=program,
            files=self.files,
            folders=self.dirs,
            data=[keyring_of(home_folder(self.home or "")).data(name).data for name in self.data],
            environment=self.env,
            inputs=inputs,
            runtime=self.runtime,
            cores=self.cores,
            same_processor=self.same_processor,
            seed=self.seed,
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
            raise ContradictoryOptions("a call of a function cannot go on after a stop", field="buy", fix=fix)
        builder.buy(self.buy, price_micro=self.price)
        if self.privacy:
            tier = tier_called(self.privacy)
            if not tier.enclave or self.public or self.here:
                fix = "a function takes privacy enclave, without public and here; shares need @qs.program"
                raise ContradictoryOptions(self.privacy, field="privacy", fix=fix)
            builder.privacy(*tier.privacy)
        if self.away and self.here:
            raise ContradictoryOptions("given with here", field="away", fix="give one of them")
        if self.receipts and self.here:
            raise ContradictoryOptions("a run on this machine has none", field="receipts", fix="leave it or here out")
        if self.away:
            builder.away()
        if self.proof is not None:
            builder.proof(self.proof)
        if self.replication is not None:
            builder.replication(self.replication)
        return builder if self.budget is None else builder.budget(self.budget)
