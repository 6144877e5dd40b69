"""The options of `compute submit`, `run` and `quote`, and the job that they describe.

Wrong or contradictory options are refused here or by the builder, before anything is sealed or sent. The error names
the option.
"""

from __future__ import annotations

import dataclasses
import fcntl
import math
import os
import re
import stat
import sys
import termios
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Literal

from cyclopts import Group, Parameter

from quorate.cli import render
from quorate.errors import ContradictoryOptions, InvalidField, TooLarge, UserError
from quorate.model.demands import ProofMethod
from quorate.verify.methods import DEFAULT_FOR_ONE, DEFAULT_FOR_SEVERAL, METHODS, chosen

if TYPE_CHECKING:
    from quorate.client.builder import Builder
    from quorate.client.draft import Draft, ResourceLimits
    from quorate.model.demands import Demands

WHAT = Group("What runs", sort_key=1)
CHECKED = Group("Privacy and proof", sort_key=2)
LIMITS = Group("Limits", sort_key=3)
NEEDS = Group("The machine it runs on: matched with offers, not enforced", sort_key=4)
CLOCKS = Group("Clocks and money", sort_key=5)

PROOF_HELP = (
    f"How the result is checked: {', '.join(f'{name} ({method.summary})' for name, method in METHODS.items())}. "
    f"The default is {DEFAULT_FOR_ONE}, or {DEFAULT_FOR_SEVERAL} with several providers."
)
STANDARD_INPUT = Path("-")
SECONDS_MAX = 10**6
AMOUNT_MAX = 2**63 - 1
OPTION_OF_FIELD = {
    "memory_bytes": "--memory-mib",
    "run_ms": "--run-seconds",
    "output_bytes": "--output-kib",
    "storage_bytes": "--storage-mib",
    "bandwidth_bytes_per_s": "--bandwidth-kib",
    "fuel": "--fuel",
    "replicas": "--replication",
    "match_ms": "--match-seconds",
    "transfer_ms": "--transfer-seconds",
    "verify_ms": "--verify-seconds",
}
"""The option for each field of a job."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class JobOptions:
    """The options that describe a job."""

    wasm: Annotated[Path, Parameter(group=WHAT)]
    """The program: a WebAssembly module, or its text form (.wat)."""
    dependency: Annotated[tuple[Path, ...], Parameter(group=WHAT)] = ()
    """A module that the program imports functions from, as blake3:DIGEST. Repeat it for each module, up to 16."""
    input: Annotated[Path | None, Parameter(group=WHAT, allow_leading_hyphen=True)] = None
    """The input file; - is standard input. Without it the input is empty."""
    array: Annotated[Path | None, Parameter(group=WHAT, allow_leading_hyphen=True)] = None
    """Instead of --input: a file with the input of one run on each line, 1 to 4096 lines. All runs share one vote."""
    arg: Annotated[tuple[str, ...], Parameter(group=WHAT, allow_leading_hyphen=True)] = ()
    """One argument of the program. Repeat it for each argument. Arguments are never private."""
    input_type: Annotated[str, Parameter(group=WHAT)] = ""
    """The media type of the input, such as application/json. An input of another type is refused."""
    output_type: Annotated[str, Parameter(group=WHAT)] = ""
    """The media type of the result. A result of another type is an error when you open it."""
    entry: Annotated[str, Parameter(group=WHAT)] = ""
    """The exported function to start at (default: run for a pure module, _start for a command)."""
    profile: Annotated[Literal["pure", "command"] | None, Parameter(group=WHAT)] = None
    """What the module may import: nothing (pure), or WASI with standard streams (command). Default: found from the
    module."""

    private: Annotated[bool, Parameter(group=CHECKED)] = False
    """Seal input and result: only the providers drawn for this job can read them."""
    replication: Annotated[int | None, Parameter(group=CHECKED)] = None
    """How many providers run the job (default 1). With more than one they vote on the result."""
    proof: Annotated[ProofMethod | None, Parameter(group=CHECKED, help=PROOF_HELP)] = None
    threshold: Annotated[int | None, Parameter(group=CHECKED)] = None
    """How many of the providers must agree (only with quorum; default: the network's share, usually 7 in 10, rounded
    up)."""
    one_in: Annotated[int | None, Parameter(group=CHECKED)] = None
    """Run one job in N again on another provider (only with rerun; default 10)."""
    allow: Annotated[tuple[str, ...], Parameter(group=CHECKED)] = ()
    """Accept a simulated part by its name (sim-...), or own-sequencer: a ledger that your own side orders. Repeat it
    for each name. By default none is accepted."""

    tier: Annotated[Literal["light", "full"] | None, Parameter(group=LIMITS)] = None
    """Limits by name: light (16 MiB, 10^8 fuel, 5 s) or full (256 MiB, 10^10 fuel, 30 s)."""
    memory_mib: Annotated[int | None, Parameter(group=LIMITS)] = None
    """The most memory of the program, in MiB (default 64)."""
    fuel: Annotated[int | None, Parameter(group=LIMITS)] = None
    """The most instructions of the program; one costs about one fuel (default 10^10; 10^9 for each run of an array)."""
    run_seconds: Annotated[float | None, Parameter(group=LIMITS)] = None
    """The longest that the program may run, in seconds (default 30)."""
    array_seconds: Annotated[float | None, Parameter(group=LIMITS)] = None
    """The longest that all runs of an array may take together, in seconds (default: the sum of their limits, up to
    600)."""
    output_kib: Annotated[int | None, Parameter(group=LIMITS)] = None
    """The most output of the program, in KiB (default 1024)."""

    cpu_cores: Annotated[int | None, Parameter(group=NEEDS)] = None
    """Cores that the machine must have (default 1)."""
    storage_mib: Annotated[int | None, Parameter(group=NEEDS)] = None
    """Free storage that the machine must have, in MiB."""
    bandwidth_kib: Annotated[int | None, Parameter(group=NEEDS)] = None
    """Bandwidth that the machine's operator must state, in KiB per second. Nobody measures it."""
    gpu_units: Annotated[int | None, Parameter(group=NEEDS)] = None
    """GPUs that the machine must have. Refused for WebAssembly, which cannot reach one."""
    region: Annotated[tuple[str, ...], Parameter(group=NEEDS)] = ()
    """A region where the job may run. Repeat it for each region. Without it the job may run anywhere."""

    match_seconds: Annotated[float | None, Parameter(group=CLOCKS)] = None
    """The longest that finding providers and reserving the money may take, in seconds (default 30)."""
    transfer_seconds: Annotated[float | None, Parameter(group=CLOCKS)] = None
    """The longest that sending program and input to the providers may take, in seconds (default 300)."""
    verify_seconds: Annotated[float | None, Parameter(group=CLOCKS)] = None
    """The longest that votes may take after the first one, in seconds (default 60)."""
    budget: Annotated[int | None, Parameter(group=CLOCKS)] = None
    """The most that may be held for the job until it is paid, in micro-credits (default 100,000,000)."""


def draft_of(options: JobOptions) -> Draft:
    """The job as a draft, not sealed yet. Raises a UserError if something is wrong with the options."""
    from quorate.client.builder import Builder

    _refuse_contradictions(options)
    builder = Builder().wasm(options.wasm)
    for path in options.dependency:
        builder.dependency(path)
    _give_input(builder, options)
    builder.limits(_limits(options)).timeouts(**_clocks(options))
    builder.resources(**_resources(options)).regions(*options.region)
    if options.tier:
        builder.tier(options.tier)
    if options.entry:
        builder.entry(options.entry)
    if options.arg:
        builder.arguments(*options.arg)
    if options.input_type or options.output_type:
        builder.media(input=options.input_type, output=options.output_type)
    if options.budget is not None:
        builder.budget(_amount("budget", options.budget))
    if options.allow:
        builder.demands(_demands(options.allow))
    _give_proof(builder, options)
    return _in_profile(builder.build(), options.profile)


def _refuse_contradictions(options: JobOptions) -> None:
    if options.array is not None and options.input is not None:
        raise ContradictoryOptions("given with --input", field="array", fix="give one of them")
    if options.array_seconds is not None and options.array is None:
        raise ContradictoryOptions("given without --array", field="array-seconds", fix="use --run-seconds")


def _give_input(builder: Builder, options: JobOptions) -> None:
    if options.array is not None:
        return _give_array(builder, options.array, options.private)
    data: bytes | Path = b"" if options.input is None else options.input
    if options.input == STANDARD_INPUT:
        data = _standard_input("input")
    if options.private:
        builder.private_input(data).with_ownership_proof()
    elif options.input is not None:
        builder.public_input(data)
    if options.input is None and has_unread_data(0):
        render.note("the data on standard input is not sent; to send it: --input -")
    return None


def has_unread_data(descriptor: int) -> bool:
    """Whether a pipe or file holds data that can be read now. It never waits and reads nothing.

    Without --input, data on standard input may be meant for another command of a script, so it must not be taken.
    """
    try:
        if stat.S_ISCHR(os.fstat(descriptor).st_mode):  # a terminal or /dev/null
            return False
        count = fcntl.ioctl(descriptor, termios.FIONREAD, bytes(4))
    except OSError:
        return False
    return any(count)


def _give_array(builder: Builder, source: Path, private: bool) -> None:
    from quorate.client.elements import lines_of
    from quorate.client.sources import content_of
    from quorate.model.job import INPUT_BYTES_MAX

    data = _standard_input("array") if source == STANDARD_INPUT else content_of(source, "array", INPUT_BYTES_MAX)
    if private:
        builder.private_array(lines_of(data)).with_ownership_proof()
    else:
        builder.array(lines_of(data))


def _standard_input(option: str) -> bytes:
    from quorate.model.job import INPUT_BYTES_MAX

    data = sys.stdin.buffer.read(INPUT_BYTES_MAX + 1)
    if len(data) > INPUT_BYTES_MAX:
        raise TooLarge("standard input is too long", field=option, limit=f"{INPUT_BYTES_MAX} bytes", fix="send less")
    return data


def _limits(options: JobOptions) -> ResourceLimits:
    """The limits that were given. The others come from the tier or from the network's defaults."""
    from quorate.client.draft import ResourceLimits
    from quorate.model.job import DEFAULT_LIMITS
    from quorate.model.program import TIER_LIMITS

    fuel: int | None
    memory, fuel, run, output = DEFAULT_LIMITS.memory_bytes, None, int(DEFAULT_LIMITS.run_ms), None
    if options.tier:
        memory, fuel, run = TIER_LIMITS[options.tier]
    if options.memory_mib is not None:
        memory = _amount("memory-mib", options.memory_mib, 1 << 20)
    if options.fuel is not None:
        fuel = _amount("fuel", options.fuel)
    if options.run_seconds is not None:
        run = _milliseconds("run-seconds", options.run_seconds)
    if options.output_kib is not None:
        output = _amount("output-kib", options.output_kib, 1 << 10)
    return ResourceLimits(memory_bytes=memory, fuel=fuel, run_ms=run, output_bytes=output)


def _resources(options: JobOptions) -> dict[str, int]:
    """The demands on the machine that were given, by field."""
    given: dict[str, tuple[str, int | None, int]] = {
        "cpu_cores": ("cpu-cores", options.cpu_cores, 1),
        "storage_bytes": ("storage-mib", options.storage_mib, 1 << 20),
        "bandwidth_bytes_per_s": ("bandwidth-kib", options.bandwidth_kib, 1 << 10),
        "gpu_units": ("gpu-units", options.gpu_units, 1),
    }
    return {field: _amount(name, count, unit) for field, (name, count, unit) in given.items() if count is not None}


def _clocks(options: JobOptions) -> dict[str, int]:
    named = {"match": options.match_seconds, "transfer": options.transfer_seconds, "verify": options.verify_seconds}
    clocks = _milliseconds_of(named)
    if options.array_seconds is not None:
        clocks["run_ms"] = _milliseconds("array-seconds", options.array_seconds)
    return clocks


def _milliseconds_of(named: dict[str, float | None]) -> dict[str, int]:
    return {
        f"{name}_ms": _milliseconds(f"{name}-seconds", seconds)
        for name, seconds in named.items()
        if seconds is not None
    }


def _milliseconds(name: str, seconds: float) -> int:
    if not math.isfinite(seconds) or not 0.001 <= seconds <= SECONDS_MAX:
        raise InvalidField(
            f"{seconds:g}", field=name, limit=f"0.001 to {SECONDS_MAX} seconds", fix="choose another time"
        )
    return round(seconds * 1000)


def _amount(name: str, count: int, unit: int = 1) -> int:
    most = AMOUNT_MAX // unit
    if not 1 <= count <= most:
        raise InvalidField(str(count), field=name, limit=f"1 to {most}", fix="choose a number in between")
    return count * unit


def per_mille(share: str) -> int:
    """A share given as 20% or 0.2, in thousandths."""
    text, scale = (share[:-1], 10) if share.endswith("%") else (share, 1000)
    try:
        value = float(text) * scale
    except ValueError:
        value = math.nan
    if not 0 <= value <= 1000:
        raise InvalidField(repr(share[:20]), field="colluders", limit="0% to 100%, or 0 to 1", fix="such as 20% or 0.2")
    return round(value)


def _demands(allow: tuple[str, ...]) -> Demands:
    from quorate.model.demands import OWN_SEQUENCER, SIMULATED, Demands

    for name in allow:
        if (not name.startswith(SIMULATED) and name != OWN_SEQUENCER) or len(name) > 128:
            limit = f"{OWN_SEQUENCER}, or a name that begins with {SIMULATED}"
            raise InvalidField(repr(name[:40]), field="allow", limit=limit, fix="see quorate doctor")
    if len(allow) > 8:
        raise InvalidField(f"{len(allow)} names", field="allow", limit="8", fix="name fewer")
    return Demands(require_post_quantum=False, jail_layers_min=(), allow=tuple(sorted(set(allow))), reputation_min=0)


def _give_proof(builder: Builder, options: JobOptions) -> None:
    if options.threshold is not None and options.threshold < 1:
        fix = "leave it out for the threshold of the network"
        raise InvalidField(str(options.threshold), field="threshold", limit="1 to the number of replicas", fix=fix)
    replicas = None if options.replication == 1 else options.replication
    try:
        proof = chosen(options.proof, replicas, options.threshold or 0, options.one_in)
    except UserError as fault:
        fault.field, fault.fix = fault.field.replace("_", "-"), re.sub(" (proof|replication) ", r" --\1 ", fault.fix)
        raise
    builder.replication(options.replication or proof.replicas)
    builder.proof(proof.method, threshold=proof.threshold, one_in=options.one_in)


def _in_profile(draft: Draft, profile: Literal["pure", "command"] | None) -> Draft:
    """The draft in the profile asked for. Raises ForbiddenImport or MissingEntry when the module does not fit it."""
    if profile is None or profile == draft.program.profile:
        return draft
    import msgspec

    from quorate.execute.wasm.guard import inspect
    from quorate.execute.wasm.policy import ENTRY_DEFAULT, check_program

    check_program(inspect(draft.module), profile, "")
    program = msgspec.structs.replace(draft.program, profile=profile, entry=ENTRY_DEFAULT[profile])
    return dataclasses.replace(draft, program=program)
