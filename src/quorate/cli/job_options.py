"""The options of `run`, `submit` and `quote`. `cli/job_draft.py` turns them into a job.

The annotations are not postponed, because cyclopts would evaluate them five times for each command.
"""

import math
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Literal

from cyclopts import Group, Parameter

from quorate.client.typed_numbers import real_number
from quorate.errors import InvalidField
from quorate.model.buying import Way
from quorate.model.demands import ProofMethod
from quorate.verify.methods import DEFAULT_FOR_ONE, DEFAULT_FOR_SEVERAL, DEFAULT_IF_RESULTS_DIFFER, METHODS

WHAT = Group("What runs", sort_key=1)
CHECKED = Group("Privacy and proof", sort_key=2)
TABLES = Group("Data for shares", sort_key=2.5)
SPLIT = Group("For --privacy split", sort_key=2.7)
LIMITS = Group("Limits", sort_key=3)
NEEDS = Group("The machine it runs on: matched with offers, not enforced", sort_key=4)
CLOCKS = Group("Clocks and money", sort_key=5)
BUYING = Group("Ways to buy", sort_key=5.5)
MODULES = Group("For WebAssembly modules", sort_key=6)
OLDER = Group("Older spellings", sort_key=7)

PROOF_HELP = (
    f"How the result is checked: {', '.join(f'{name} ({method.summary})' for name, method in METHODS.items())}. "
    f"If you name none, your node runs the job if it can. Otherwise the default is {DEFAULT_FOR_SEVERAL}, "
    f"{DEFAULT_FOR_ONE} with --replication 1, or {DEFAULT_IF_RESULTS_DIFFER} for a model."
)
OPERATORS_HELP = "Only these operators may get the job, such as acme,north,uni. quorate network members lists them."
OUT_HELP = (
    "The folder for the files that the program made or changed; they replace older ones there. Without it they go to "
    "the current folder, where nothing is replaced. For a model of the catalogue: the file for its output."
)
EXIT_CODE_HELP = "If the program ends with an exit code of its own, end with that one instead of 51."
FOR_READING = ("decimal", "separator", "quotes", "header_row", "encoding", "sheet", "missing", "totals")
FOR_SHARES = ("secret", "places", "range", "categories", *FOR_READING)
FOR_BUYING = ("buy", "price", "bid_seconds", "batch", "from_", "until", "machines", "resume")
FOR_SPLIT = ("cut", "epsilon", "samples")
FOR_NETWORKS = (
    *("public", "replication", "proof", "threshold", "one_in", "allow", "budget", "region", "operators", "bond"),
    *("cpu_cores", "storage_mib", "bandwidth_kib", "gpu_units", "match_seconds", "transfer_seconds", "verify_seconds"),
    *("no_ray", "label", "away", "name", "anonymous", "metadata", "prove_seconds", "same_processor", "measurement"),
    *FOR_BUYING,
)
"""These ask something of a network, so `--here` refuses them."""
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
    "prove_ms": "--prove-seconds",
}
"""The option for each field of a job."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class TableFileOptions:
    """The options that say how the file of a table is read, by one owner or by several."""

    decimal: Annotated[str, Parameter(group=TABLES)] = ""
    """The decimal mark, a point or a comma (default: what the cells of each column show)."""
    separator: Annotated[str, Parameter(group=TABLES)] = ""
    """What stands between cells: one character, tab or space (default: what the file shows)."""
    quotes: Annotated[str, Parameter(group=TABLES)] = ""
    """enclose: double quotes stand around a cell. text: they are ordinary characters."""
    header_row: Annotated[int | None, Parameter(group=TABLES)] = None
    """The row with the names of the columns, from 1. With 0 there is none, and they are called 1, 2 and so on."""
    encoding: Annotated[str, Parameter(group=TABLES)] = ""
    """The encoding of the table, such as cp1250 or shift-jis (default: what the file shows)."""
    sheet: Annotated[str, Parameter(group=TABLES)] = ""
    """The sheet of a workbook, by its name or its number from 1."""
    missing: Annotated[str, Parameter(group=TABLES)] = ""
    """drop: leave out rows with a gap in a used column. drop-text: also those with text for a number. zero: a gap
    counts as 0. Without it, gaps are refused."""
    totals: Annotated[str, Parameter(group=TABLES)] = ""
    """keep or drop the rows that add up others (default: a clear one is dropped, and a doubtful one refused)."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class TableOptions(TableFileOptions):
    """Also what the columns hold. With several owners, the proposal says that."""

    places: Annotated[tuple[str, ...], Parameter(group=TABLES)] = ()
    """The decimal places to keep: 2 for all columns, or cost=2 for one (default: as written). Repeat it."""
    range: Annotated[tuple[str, ...], Parameter(group=TABLES)] = ()
    """The lowest and highest value of a column, such as age=0,120. Operators see it (default: the next power of two).
    Repeat it."""
    categories: Annotated[tuple[str, ...], Parameter(group=TABLES)] = ()
    """The texts that a column may hold, such as smoker=no,yes. They count as 0, 1 and so on. Repeat it."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class JobOptions(TableOptions):
    """The options that describe a job."""

    file: Annotated[tuple[str, ...], Parameter(group=WHAT)] = ()
    """A file for the program's working folder. NAME=PATH gives it another name there. Repeat it for each file."""
    dir: Annotated[tuple[str, ...], Parameter(group=WHAT)] = ()
    """A folder with all its files, like --file."""
    data: Annotated[tuple[str, ...], Parameter(group=WHAT)] = ()
    """The name of a data set from `quorate data add`, or the path of a large file or folder. Its files are in the
    working folder. Repeat it."""
    env: Annotated[tuple[str, ...], Parameter(group=WHAT)] = ()
    """A variable of the program's environment: NAME=value, or NAME for the value that it has here. Repeat it."""
    name: Annotated[str, Parameter(group=WHAT)] = ""
    """A name to find the job by. It is not sealed: your node and your tenant can read it."""
    runtime: Annotated[str, Parameter(group=WHAT)] = ""
    """The runtime of a script: native, or python or python-small in WebAssembly (default: native if the script imports
    packages and enough providers offer it)."""
    cores: Annotated[int | None, Parameter(group=WHAT)] = None
    """The cores that a native script or a container uses (default 1). With more, providers may disagree."""
    then: Annotated[tuple[str, ...], Parameter(group=WHAT)] = ()
    """A further step of the same job, which starts if the one before it succeeds: a script, a notebook or make. Put
    its arguments inside the same quotes. Repeat it for each step."""
    as_of: Annotated[str, Parameter(group=WHAT)] = ""
    """A date such as 2019-03-01, or `commit` for that of the last git commit. What the project has not pinned gets the
    newest version of that day."""
    nearest_versions: Annotated[bool, Parameter(group=WHAT)] = False
    """Accept the nearest version that a job can run in place of a pinned one that it cannot. Results may change."""
    python_version: Annotated[str, Parameter(group=WHAT)] = ""
    """The version of Python, such as 3.8, for a project that names none. `python3.8 SCRIPT` means the same."""
    packages_from: Annotated[Path | None, Parameter(group=WHAT)] = None
    """The one environment file to read, such as environment.yml (default: those of the project)."""
    container: Annotated[str, Parameter(group=WHAT)] = ""
    """A saved image (docker save, or an OCI archive). PROGRAM is then a command in it (default: the image's own).
    Without --file and --dir, the files of this folder that the command names are sealed and sent."""
    without: Annotated[tuple[str, ...], Parameter(group=WHAT)] = ()
    """Withhold clock, environment, files or random from the program. Repeat it for each."""
    send_needed: Annotated[bool, Parameter(group=WHAT)] = False
    """Send the files of this folder that the script needs, without asking."""
    skip_missing: Annotated[bool, Parameter(group=WHAT)] = False
    """Run the script without the files that you did not name and without the network, even if it looks for them."""
    fetch: Annotated[bool, Parameter(group=WHAT)] = False
    """Fetch what the script downloads on this machine, without credentials, and run it again with the responses."""
    fetch_private: Annotated[bool, Parameter(group=WHAT)] = False
    """Like --fetch, and also from loopback, private and link-local addresses."""
    seed: Annotated[int | None, Parameter(group=WHAT)] = None
    """Any whole number. The script then draws the same random numbers in each run, even those of the module secrets."""
    input: Annotated[Path | None, Parameter(group=WHAT, allow_leading_hyphen=True)] = None
    """The program's standard input (default: what < or | gives to this command). With - it always waits for that.
    For a model: a .npy, a .npz or a text."""
    array: Annotated[Path | None, Parameter(group=WHAT, allow_leading_hyphen=True)] = None
    """Instead of --input: a file with the input of one run on each line, 1 to 4096 lines. All runs share one vote."""
    input_type: Annotated[str, Parameter(group=WHAT)] = ""
    """The media type of the input, such as application/json. An input of another type is refused."""
    output_type: Annotated[str, Parameter(group=WHAT)] = ""
    """The media type of the result. A result of another type is an error when you open it."""

    secret: Annotated[tuple[str, ...], Parameter(group=TABLES)] = ()
    """A secret argument of the function, such as weights=0.2,-0.5. Each --file is a secret table."""

    privacy: Annotated[str | None, Parameter(group=CHECKED)] = None
    """Who can read your data. sealed (the default): the providers that run the job. shares: none of three operators
    alone, but any two of them together; PROGRAM is then a script with a @qs.program. enclave: only an enclave; here
    it is SIMULATED, so it needs --allow sim-enclave. split: both ends of a model stay here, but what is sent may give
    the input away; also shares,split and split,enclave. none: everyone."""
    operators: Annotated[str | None, Parameter(group=CHECKED, help=OPERATORS_HELP)] = None
    anonymous: Annotated[bool, Parameter(group=CHECKED)] = False
    """Pay with a note or a ticket, under a fresh identity. You hide among the others who have such ones."""
    metadata: Annotated[Literal["plain", "padded"] | None, Parameter(group=CHECKED)] = None
    """padded: input, result and log have fixed sizes, the job pays for all of its fuel, and it leaves with a batch."""
    public: Annotated[bool, Parameter(group=CHECKED)] = False
    """Seal nothing: everyone on the network may read script, files, input and result. --proof stark implies it."""
    repeatable: Annotated[bool, Parameter(group=CHECKED)] = False
    """Let providers vote on the container. Clock and random numbers are pinned for programs that use glibc."""
    same_processor: Annotated[bool, Parameter(group=CHECKED)] = False
    """Draw providers whose processors have one maker, for a native script whose last digits depend on that."""
    replication: Annotated[int | None, Parameter(group=CHECKED)] = None
    """How many providers run the job (default: 4, of which 3 must agree; 3 of 3 if only three fit)."""
    proof: Annotated[ProofMethod | None, Parameter(group=CHECKED, help=PROOF_HELP)] = None
    threshold: Annotated[int | None, Parameter(group=CHECKED)] = None
    """How many of the providers must agree (only with quorum; default: the network's share, usually 7 in 10, rounded
    up)."""
    bond: Annotated[int | None, Parameter(group=CHECKED)] = None
    """The micro-credits that each provider loses if a jury refutes its result (default: the network's, usually 1,000).
    You pay each drawn provider a thousandth of it for a day."""
    away: Annotated[bool, Parameter(group=CHECKED)] = False
    """Buy the job, even if your own node could run it."""
    one_in: Annotated[int | None, Parameter(group=CHECKED)] = None
    """Run one job in N again: with rerun on another provider (default 10), with spot on your side (default 20)."""
    allow: Annotated[tuple[str, ...], Parameter(group=CHECKED)] = ()
    """Accept a simulated part by its name (sim-...); own-sequencer: a ledger that your own side orders;
    other-build: other weights or code in place of a model of the catalogue; untested-enclave: see --measurement; or
    readable-activations: a split that gives the input away. Repeat it for each name. By default none is accepted."""
    measurement: Annotated[tuple[str, ...], Parameter(group=CHECKED)] = ()
    """With --privacy enclave: use only SEV-SNP or TDX machines with this launch measurement, in hex. Repeat it to
    accept several. It was never run on real hardware, so it needs --allow untested-enclave."""

    cut: Annotated[str | None, Parameter(group=SPLIT)] = None
    """Where the model is cut: two depths or names of tensors, such as 1,5 (default: one layer at each end)."""
    epsilon: Annotated[float | None, Parameter(group=SPLIT)] = None
    """Send a bottleneck of at most 16 values, with noise for this epsilon. Each model has a budget of 1000."""
    samples: Annotated[Path | None, Parameter(group=SPLIT)] = None
    """Inputs like yours for the inversion test, as for quorate model test (default: our own)."""

    hours: Annotated[float | None, Parameter(group=LIMITS)] = None
    """The longest that the program may run, in hours (default 1; with --here 24; a model: 30 s). Fuel and budget
    grow with it."""
    run_seconds: Annotated[float | None, Parameter(group=LIMITS)] = None
    """The same in seconds. A module without imports has smaller defaults: 30 s, 64 MiB, 1e10 fuel, 1 MiB of output."""
    memory_mib: Annotated[int | None, Parameter(group=LIMITS)] = None
    """The most memory of the program and its files, in MiB (default: what the providers offer or, with --here, this
    machine has; at most 1024 in WebAssembly on a network)."""
    fuel: Annotated[int | None, Parameter(group=LIMITS)] = None
    """The most instructions of the program, such as 1e11 (default: what the budget buys, at most 1e13)."""
    array_seconds: Annotated[float | None, Parameter(group=LIMITS)] = None
    """The longest that all runs of an array may take together, in seconds (default: the limit of one run, or the
    sum of their limits up to 600 if that is more)."""
    output_kib: Annotated[int | None, Parameter(group=LIMITS)] = None
    """The most that the program's output and new files may hold, in KiB (default: what the network allows or,
    with --here, the disk has)."""

    cpu_cores: Annotated[int | None, Parameter(group=NEEDS)] = None
    """Cores that the machine must have, and the most that a container or a native script uses (default 1)."""
    storage_mib: Annotated[int | None, Parameter(group=NEEDS)] = None
    """Free storage that the machine must have, and the most that the program's files take, in MiB."""
    bandwidth_kib: Annotated[int | None, Parameter(group=NEEDS)] = None
    """Bandwidth that the machine must have, and the most at which the job's files travel, in KiB per second."""
    gpu_units: Annotated[int | None, Parameter(group=NEEDS)] = None
    """1 takes only providers that sell the function on a GPU. Refused for other programs. Never run on a GPU."""
    region: Annotated[tuple[str, ...], Parameter(group=NEEDS)] = ()
    """A region where the job may run. Repeat it for each region. Without it the job may run anywhere."""
    label: Annotated[tuple[str, ...], Parameter(group=NEEDS)] = ()
    """NAME=WORD for policies, not sealed: region, domain, risk, data_class or purpose. Repeat it for each label."""
    no_ray: Annotated[bool, Parameter(group=NEEDS)] = False
    """Leave out providers that run their guests on a Ray cluster, whose users could read the job."""

    match_seconds: Annotated[float | None, Parameter(group=CLOCKS)] = None
    """The longest that finding providers and reserving the money may take, in seconds (default 30)."""
    transfer_seconds: Annotated[float | None, Parameter(group=CLOCKS)] = None
    """The longest that sending and compiling may take, in seconds (default 300; more for a large program or data
    set)."""
    verify_seconds: Annotated[float | None, Parameter(group=CLOCKS)] = None
    """The longest that votes may take after the first one, in seconds (default 60)."""
    prove_seconds: Annotated[float | None, Parameter(group=CLOCKS)] = None
    """With --proof stark: the longest that proving may take, in seconds (default 300)."""
    budget: Annotated[int | None, Parameter(group=CLOCKS)] = None
    """The most that may be held for the job until it is paid, in micro-credits (default 100,000,000)."""

    buy: Annotated[Literal["now", Way] | None, Parameter(group=BUYING)] = None
    """now (the default): at the standing prices. negotiate: name a --price. auction: the lowest sealed bids win.
    stoppable: cheaper, but may be stopped. reserved: machines are kept for you. friend: from a friend's node."""
    price: Annotated[int | None, Parameter(group=BUYING)] = None
    """The most that one provider may ask for the run, in micro-credits, if it uses all of its limits."""
    bid_seconds: Annotated[float | None, Parameter(group=BUYING)] = None
    """The longest that providers have to answer or to bid, in seconds (default 30)."""
    batch: Annotated[int | None, Parameter(group=BUYING)] = None
    """Hold one auction for N equal jobs. Submit each of them with the same options."""
    from_: Annotated[str | None, Parameter(name="--from", group=BUYING)] = None
    """When a reservation begins, such as 18:00 or +2h (default: now)."""
    until: Annotated[str | None, Parameter(group=BUYING)] = None
    """When a reservation ends, such as 20:00, or +2h after its beginning (default: use the one that you have)."""
    machines: Annotated[int | None, Parameter(group=BUYING)] = None
    """How many machines a reservation keeps (default 1)."""
    resume: Annotated[str | None, Parameter(group=BUYING)] = None
    """Go on from what this stopped job has saved. Give the same program, files and input as before."""

    dependency: Annotated[tuple[Path, ...], Parameter(group=MODULES)] = ()
    """A module that the program imports functions from, as blake3:DIGEST. Repeat it for each module, up to 16."""
    entry: Annotated[str, Parameter(group=MODULES)] = ""
    """The exported function to start at (default: run for a pure module, _start for a command). On shares: the
    function, if the script has several."""
    profile: Annotated[Literal["pure", "command"] | None, Parameter(group=MODULES)] = None
    """What the module may import: nothing (pure), or WASI (command). Default: found from the module."""
    tier: Annotated[Literal["light", "full"] | None, Parameter(group=MODULES)] = None
    """Limits by name: light (16 MiB, 10^8 fuel, 5 s) or full (256 MiB, 10^10 fuel, 30 s)."""

    wasm: Annotated[Path | None, Parameter(group=OLDER)] = None
    """The program. With this spelling, --out names a file for its standard output."""
    arg: Annotated[tuple[str, ...], Parameter(group=WHAT, allow_leading_hyphen=True)] = ()
    """One argument of the program. Repeat it for each argument. For a contract it is NAME=value. So it is on shares,
    and operators see it."""
    private: Annotated[bool, Parameter(group=OLDER)] = False
    """Seal the job, as happens anyway without --public."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class ResultOptions:
    """The options that say how a result is handed out."""

    out: Annotated[Path | None, Parameter(help=OUT_HELP)] = None
    exit_code: Annotated[bool, Parameter(help=EXIT_CODE_HELP)] = False


def per_mille(share: str) -> int:
    """A share given as 20% or 0.2, in thousandths."""
    text, scale = (share[:-1], 10) if share.endswith("%") else (share, 1000)
    try:
        value = real_number(text, "percent") * scale
    except InvalidField:
        value = math.nan
    if not 0 <= value <= 1000:
        raise InvalidField(repr(share[:20]), field="colluders", limit="0% to 100%, or 0 to 1", fix="such as 20% or 0.2")
    return round(value)
