"""The options of `run`, `submit` and `quote`. `cli/jobs/job_draft.py` turns them into a job.

The annotations are not postponed, because cyclopts would evaluate them five times for each command.
"""

import math
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Literal

from cyclopts import Group, Parameter

from quorate.client.user_text.typed_numbers import real_number
from quorate.errors import InvalidField
from quorate.model.buying import Way
from quorate.model.demands import ProofMethod
from quorate.verify.methods import DEFAULT_FOR_ONE, DEFAULT_FOR_SEVERAL, DEFAULT_IF_RESULTS_DIFFER, METHODS

WHAT = Group("Program, inputs and outputs", sort_key=1)
CHECKED = Group("Privacy and proof", sort_key=2)
TABLES = Group("Tables for secret shares", sort_key=2.5)
SPLIT = Group("For --privacy split", sort_key=2.7)
LIMITS = Group("Limits", sort_key=3)
NEEDS = Group("Machine requirements: matched against offers, not enforced", sort_key=4)
CLOCKS = Group("Timeouts and budget", sort_key=5)
BUYING = Group("Ways to buy", sort_key=5.5)
MODULES = Group("For WebAssembly modules", sort_key=6)
OLDER = Group("Older spellings", sort_key=7)

PROOF_HELP = (
    f"How the result is checked: {', '.join((f'{name} ({method.summary})' for name, method in METHODS.items()))}. "
    f"Without this option, your own node runs the job if it can. Otherwise the default is {DEFAULT_FOR_SEVERAL}, "
    f"{DEFAULT_FOR_ONE} with --replication 1, or {DEFAULT_IF_RESULTS_DIFFER} for a model."
)
OPERATORS_HELP = "Use only these operators, such as acme,north,uni (default: any). quorate network members lists them."
OUT_HELP = (
    "Save new and changed files in this directory, replacing older ones (default: the current directory, replacing "
    "nothing). For a catalogue model: the output file."
)
EXIT_CODE_HELP = "If the program fails with its own exit code, exit with that code instead of 51."
FOR_READING = (
    *("decimal", "separator", "quotes", "header_row", "encoding", "sheet", "missing", "totals"),
    *("rows", "skip_rows", "where", "footnotes", "hidden", "uneven"),
)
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


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class TableFileOptions:
    """The options that say how the file of a table is read, by one owner or by several."""

    decimal: Annotated[str, Parameter(group=TABLES)] = ""
    """The decimal mark, a point or a comma (default: detected for each column)."""
    separator: Annotated[str, Parameter(group=TABLES)] = ""
    """The separator between cells: one character, tab or space (default: detected)."""
    quotes: Annotated[str, Parameter(group=TABLES)] = ""
    """How to parse double quotes. enclose: they surround a cell. text: they are ordinary characters."""
    header_row: Annotated[int | None, Parameter(group=TABLES)] = None
    """The number of the row with the column names, from 1. With 0 there is no such row, and the columns are named 1, 2
    and so on."""
    encoding: Annotated[str, Parameter(group=TABLES)] = ""
    """The text encoding of the table, such as cp1250 or shift-jis (default: detected)."""
    sheet: Annotated[str, Parameter(group=TABLES)] = ""
    """The sheet of a workbook to read, by name or by number from 1."""
    missing: Annotated[str, Parameter(group=TABLES)] = ""
    """How to treat empty cells in a used column. drop: skip those rows. drop-text: also skip rows with text in place of
    a number. zero: count them as 0 (default: report an error)."""
    totals: Annotated[str, Parameter(group=TABLES)] = ""
    """keep or drop the rows that are sums of other rows (default: an obvious one is dropped, and a doubtful one is an
    error)."""
    rows: Annotated[tuple[str, ...], Parameter(group=TABLES)] = ()
    """The rows that are data, numbered as in a spreadsheet, such as 2-40,45 or 5- (Parquet counts from 0). They are not
    searched for totals. Repeatable."""
    skip_rows: Annotated[tuple[str, ...], Parameter(group=TABLES)] = ()
    """The rows to leave out, written like --rows. Repeatable."""
    where: Annotated[tuple[str, ...], Parameter(group=TABLES)] = ()
    """Use only the rows with COLUMN=VALUE, or with COLUMN!=VALUE. Several = for one column are alternatives.
    Repeatable."""
    footnotes: Annotated[str, Parameter(group=TABLES)] = ""
    """ignore: read a number without the footnote mark after it, as in 7386(4) or 12 p."""
    hidden: Annotated[str, Parameter(group=TABLES)] = ""
    """keep (default) or drop the rows that a workbook hides."""
    uneven: Annotated[str, Parameter(group=TABLES)] = ""
    """keep: read rows with more or fewer cells than the header, starting from the left."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class TableOptions(TableFileOptions):
    """The options for reading a table, plus those that say what its columns contain.

    With several owners, the proposal describes the columns instead.
    """

    places: Annotated[tuple[str, ...], Parameter(group=TABLES)] = ()
    """The decimal places to keep: 2 for all columns, or cost=2 for one (default: as written). Repeatable."""
    range: Annotated[tuple[str, ...], Parameter(group=TABLES)] = ()
    """The lowest and highest value of a column, such as age=0,120. The operators see it (default: the next power of
    two). Repeatable."""
    categories: Annotated[tuple[str, ...], Parameter(group=TABLES)] = ()
    """The strings that a column may contain, such as smoker=no,yes. They count as 0, 1 and so on. Repeatable."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class JobOptions(TableOptions):
    """The options that describe a job."""

    file: Annotated[tuple[str, ...], Parameter(group=WHAT)] = ()
    """A file to put in the program's working directory. NAME=PATH renames it there. Repeatable."""
    dir: Annotated[tuple[str, ...], Parameter(group=WHAT)] = ()
    """A directory to send with all its files, like --file. Repeatable."""
    data: Annotated[tuple[str, ...], Parameter(group=WHAT)] = ()
    """A data set to put in the working directory: a name from `quorate data add`, or the path of a large file or
    directory. Repeatable."""
    env: Annotated[tuple[str, ...], Parameter(group=WHAT)] = ()
    """An environment variable for the program: NAME=value, or NAME to pass its current value. Repeatable."""
    name: Annotated[str, Parameter(group=WHAT)] = ""
    """A name to find the job by. It is not encrypted: your node and your tenant can read it."""
    runtime: Annotated[str, Parameter(group=WHAT)] = ""
    """The runtime for a script: native, or python or python-small in WebAssembly (default: native if the script imports
    packages and enough providers offer it)."""
    cores: Annotated[int | None, Parameter(group=WHAT)] = None
    """The number of cores that a native script or a container uses (default: 1). With more, the providers' results may
    differ."""
    then: Annotated[tuple[str, ...], Parameter(group=WHAT)] = ()
    """A further step of the same job, which runs if the previous step succeeds: a script, a notebook or make. Put its
    arguments inside the same quotes. Repeatable."""
    as_of: Annotated[str, Parameter(group=WHAT)] = ""
    """Use the newest versions on this date for packages that the project has not pinned: a date such as 2019-03-01, or
    `commit` for the date of the last git commit."""
    nearest_versions: Annotated[bool, Parameter(group=WHAT)] = False
    """If a job cannot use a pinned package version, accept the nearest one that it can. Results may change."""
    python_version: Annotated[str, Parameter(group=WHAT)] = ""
    """The Python version, such as 3.8, for a project that specifies none. `python3.8 SCRIPT` means the same."""
    packages_from: Annotated[Path | None, Parameter(group=WHAT)] = None
    """Read the packages from this file only, such as environment.yml (default: the project's files)."""
    package: Annotated[tuple[str, ...], Parameter(group=WHAT)] = ()
    """A Python package that the project does not list, such as dipy or dipy==1.9.0. Repeatable."""
    render_to: Annotated[str, Parameter(group=WHAT)] = ""
    """Render R Markdown and Quarto documents to typst (a PDF without LaTeX), html or docx, whatever they ask for."""
    octave: Annotated[bool, Parameter(group=WHAT)] = False
    """Run .m files with Octave, because a job cannot have MATLAB. Results may differ."""
    container: Annotated[str, Parameter(group=WHAT)] = ""
    """Run in this saved image (from docker save, or an OCI archive). PROGRAM is then a command in it, or the first
    argument of its entry point (default: the image's own command). Without --file and --dir, the files in the current
    directory that the command names are encrypted and sent."""
    use_entrypoint: Annotated[bool, Parameter(group=WHAT)] = False
    """Give the arguments to the image's entry point even if they begin with a program, as Docker does. Put it before
    PROGRAM."""
    without: Annotated[tuple[str, ...], Parameter(group=WHAT)] = ()
    """Deny the program access to clock, environment, files or random. Repeatable."""
    send_needed: Annotated[bool, Parameter(group=WHAT)] = False
    """Send the files in the current directory that the script needs, without asking."""
    skip_missing: Annotated[bool, Parameter(group=WHAT)] = False
    """Run the script even if it looks for the network, or for files that you did not send."""
    fetch: Annotated[bool, Parameter(group=WHAT)] = False
    """Download on this machine, without credentials, what the script tries to download, and run it again with the
    responses."""
    fetch_private: Annotated[bool, Parameter(group=WHAT)] = False
    """Like --fetch, but also allow loopback, private and link-local addresses."""
    seed: Annotated[int | None, Parameter(group=WHAT)] = None
    """Any integer. The same command then draws the same random numbers, even from the module secrets. They differ
    between runtimes, in WebAssembly also with the files and the directory, and after the first step with --bundle."""
    input: Annotated[Path | None, Parameter(group=WHAT, allow_leading_hyphen=True)] = None
    """A file for the program's standard input, or - to wait for this command's own (default: what < or | supplies). For
    a model: a .npy, .npz or text file."""
    array: Annotated[Path | None, Parameter(group=WHAT, allow_leading_hyphen=True)] = None
    """Instead of --input: run the program once for each line of this file, 1 to 4096 lines. All runs share one vote."""
    input_type: Annotated[str, Parameter(group=WHAT)] = ""
    """The media type of the input, such as application/json. An input of another type is rejected."""
    output_type: Annotated[str, Parameter(group=WHAT)] = ""
    """The expected media type of the result. Fetching a result of another type is an error."""

    secret: Annotated[tuple[str, ...], Parameter(group=TABLES)] = ()
    """A secret argument of the function, such as weights=0.2,-0.5. Each --file is a secret table. Repeatable."""

    privacy: Annotated[str | None, Parameter(group=CHECKED)] = None
    """Who can read your data. sealed (the default): the providers that run the job. shares: none of three operators
    alone, but any two of them together; PROGRAM is then a script with a @qs.program. enclave: only an enclave; here it
    is SIMULATED, so it needs --allow sim-enclave. split: the first and last layers of a model run on this machine, but
    what is sent may reveal the input; also shares,split and split,enclave. none: everyone."""
    operators: Annotated[str | None, Parameter(group=CHECKED, help=OPERATORS_HELP)] = None
    anonymous: Annotated[bool, Parameter(group=CHECKED)] = False
    """Pay with a note or a ticket, under a new identity. You are anonymous only among the others who hold such notes or
    tickets."""
    metadata: Annotated[Literal["plain", "padded"] | None, Parameter(group=CHECKED)] = None
    """padded hides sizes and timing: input, result and log have fixed sizes, the job pays for all of its fuel, and it
    is sent in a batch (default: plain)."""
    public: Annotated[bool, Parameter(group=CHECKED)] = False
    """Encrypt nothing: everyone on the network can read the script, files, input and result. --proof stark implies
    this."""
    repeatable: Annotated[bool, Parameter(group=CHECKED)] = False
    """Let providers vote on a container's result. The clock and random numbers are fixed for programs that use
    glibc."""
    same_processor: Annotated[bool, Parameter(group=CHECKED)] = False
    """Use only providers whose processors are from one vendor, for a native script whose last digits depend on the
    processor."""
    replication: Annotated[int | None, Parameter(group=CHECKED)] = None
    """How many providers run the job (default: 4, of which 3 must agree; 3 of 3 if only three fit)."""
    proof: Annotated[ProofMethod | None, Parameter(group=CHECKED, help=PROOF_HELP)] = None
    threshold: Annotated[int | None, Parameter(group=CHECKED)] = None
    """With --proof quorum: how many of the providers must agree (default: the network's fraction, usually 7 in 10,
    rounded up)."""
    bond: Annotated[int | None, Parameter(group=CHECKED)] = None
    """The amount that each provider loses if a jury refutes its result, in micro-credits (default: the network's,
    usually 1,000). You pay each chosen provider a thousandth of it per day."""
    away: Annotated[bool, Parameter(group=CHECKED)] = False
    """Run the job on other providers for pay, even if your own node could run it. With --each, this sends a script
    to providers. Without PROGRAM, providers run the saved command and vote."""
    one_in: Annotated[int | None, Parameter(group=CHECKED)] = None
    """Repeat one job in N as a check: with --proof rerun on another provider (default: 10), with --proof spot on your
    side (default: 20)."""
    allow: Annotated[tuple[str, ...], Parameter(group=CHECKED)] = ()
    """Accept a weakness by name (default: none). sim-...: that simulated part. own-sequencer: a ledger that your own
    side runs. other-build: other weights or code in place of a catalogue model. untested-enclave: see --measurement.
    readable-activations: a split that reveals the input. Repeatable."""
    measurement: Annotated[tuple[str, ...], Parameter(group=CHECKED)] = ()
    """With --privacy enclave: use only SEV-SNP or TDX machines with this launch measurement, in hex. Repeatable. This
    has never run on real hardware, so it needs --allow untested-enclave."""

    cut: Annotated[str | None, Parameter(group=SPLIT)] = None
    """Where to split the model: two layer depths or tensor names, such as 1,5 (default: one layer at each end)."""
    epsilon: Annotated[float | None, Parameter(group=SPLIT)] = None
    """Send a bottleneck of at most 16 values, with the noise for this differential privacy epsilon; smaller is more
    private. Each model has a total epsilon budget of 1000."""
    samples: Annotated[Path | None, Parameter(group=SPLIT)] = None
    """Inputs like yours for the reconstruction test, as for quorate model test (default: built-in samples)."""

    hours: Annotated[float | None, Parameter(group=LIMITS)] = None
    """The time limit in hours (default: 1; none with --here; 30 s for a model). Fuel and budget grow with it."""
    run_seconds: Annotated[float | None, Parameter(group=LIMITS)] = None
    """The time limit in seconds, instead of --hours. A WebAssembly module without imports has smaller defaults: 30 s,
    64 MiB, 1e10 fuel, 1 MiB of output."""
    memory_mib: Annotated[int | None, Parameter(group=LIMITS)] = None
    """The memory limit for the program and its files, in MiB (default: what the providers offer, or with --here what
    this machine has; at most 1024 for WebAssembly on a network)."""
    fuel: Annotated[int | None, Parameter(group=LIMITS)] = None
    """The limit on work, roughly in instructions, such as 1e11 (default: what the budget buys, at most 1e13)."""
    array_seconds: Annotated[float | None, Parameter(group=LIMITS)] = None
    """The time limit for all runs of an array together, in seconds (default: the limit of one run, or the sum of their
    limits up to 600 if that is more)."""
    output_kib: Annotated[int | None, Parameter(group=LIMITS)] = None
    """The size limit for the program's output and new files, in KiB (default: what the network allows, or with --here
    the free disk space)."""

    cpu_cores: Annotated[int | None, Parameter(group=NEEDS)] = None
    """The cores that the machine must have, and the maximum that a container or native script uses (default: 1)."""
    storage_mib: Annotated[int | None, Parameter(group=NEEDS)] = None
    """The free storage that the machine must have, and the maximum size of the program's files, in MiB."""
    bandwidth_kib: Annotated[int | None, Parameter(group=NEEDS)] = None
    """The bandwidth that the machine must have, and the maximum transfer rate of the job's files, in KiB per second."""
    gpu_units: Annotated[int | None, Parameter(group=NEEDS)] = None
    """With 1, use only providers that sell the function on a GPU. Other kinds of program cannot use it. This has never
    run on a GPU."""
    region: Annotated[tuple[str, ...], Parameter(group=NEEDS)] = ()
    """A region where the job may run (default: anywhere). Repeatable."""
    label: Annotated[tuple[str, ...], Parameter(group=NEEDS)] = ()
    """A label for policies, as NAME=WORD, where NAME is region, domain, risk, data_class or purpose. It is not
    encrypted. Repeatable."""
    no_ray: Annotated[bool, Parameter(group=NEEDS)] = False
    """Exclude providers that run jobs on a Ray cluster, whose users could read the job."""

    match_seconds: Annotated[float | None, Parameter(group=CLOCKS)] = None
    """The timeout for finding providers and reserving the money, in seconds (default: 30)."""
    transfer_seconds: Annotated[float | None, Parameter(group=CLOCKS)] = None
    """The timeout for providers to fetch the job, get a free slot and start, in seconds (default: up to a day). Below
    900, a provider that is late gets a substitute, which favours colluders on a busy network."""
    verify_seconds: Annotated[float | None, Parameter(group=CLOCKS)] = None
    """The timeout for the remaining votes after the first one, in seconds (default: 60)."""
    prove_seconds: Annotated[float | None, Parameter(group=CLOCKS)] = None
    """With --proof stark: the timeout for proving, in seconds (default: 300)."""
    budget: Annotated[int | None, Parameter(group=CLOCKS)] = None
    """The maximum to reserve for the job, in micro-credits (default: 100,000,000, which is 100 credits).
    With --each, a budget that you name is for all files together."""

    buy: Annotated[Literal["now", Way] | None, Parameter(group=BUYING)] = None
    """How to buy the job. now (the default): at the listed prices. negotiate: offer a --price. auction: the lowest
    sealed bids win. stoppable: cheaper, but the provider may stop the job. reserved: on machines reserved for you.
    friend: from a friend's node."""
    price: Annotated[int | None, Parameter(group=BUYING)] = None
    """The maximum that one provider may charge if the run uses all of its limits, in micro-credits."""
    bid_seconds: Annotated[float | None, Parameter(group=BUYING)] = None
    """The time that providers have to respond or bid, in seconds (default: 30)."""
    batch: Annotated[int | None, Parameter(group=BUYING)] = None
    """Hold one auction for N equal jobs. Submit each of them with the same options."""
    from_: Annotated[str | None, Parameter(name="--from", group=BUYING)] = None
    """When a reservation begins, such as 18:00 or +2h (default: now)."""
    until: Annotated[str | None, Parameter(group=BUYING)] = None
    """When a reservation ends, such as 20:00, or +2h after it begins (default: use your existing reservation)."""
    machines: Annotated[int | None, Parameter(group=BUYING)] = None
    """The number of machines to reserve (default: 1)."""
    resume: Annotated[str | None, Parameter(group=BUYING)] = None
    """Continue from what the stopped job with this id has saved. Pass the same program, files and input as before."""

    dependency: Annotated[tuple[Path, ...], Parameter(group=MODULES)] = ()
    """A module from which the program imports functions, as blake3:DIGEST. Repeatable, up to 16 times."""
    entry: Annotated[str, Parameter(group=MODULES)] = ""
    """The exported function to call (default: run for a pure module, _start for a command). With --privacy shares: the
    function to run, if the script has several."""
    profile: Annotated[Literal["pure", "command"] | None, Parameter(group=MODULES)] = None
    """What the module may import: nothing (pure), or WASI (command) (default: detected from the module)."""
    tier: Annotated[Literal["light", "full"] | None, Parameter(group=MODULES)] = None
    """A named set of limits: light (16 MiB, 10^8 fuel, 5 s) or full (256 MiB, 10^10 fuel, 30 s)."""

    wasm: Annotated[Path | None, Parameter(group=OLDER)] = None
    """The program, in place of PROGRAM. With this option, --out is a file for its standard output."""
    arg: Annotated[tuple[str, ...], Parameter(group=WHAT, allow_leading_hyphen=True)] = ()
    """One argument for the program. Repeatable. For a contract, and with --privacy shares, write NAME=value; with
    shares the operators see it."""
    private: Annotated[bool, Parameter(group=OLDER)] = False
    """Encrypt the job. This is already the default without --public."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class ResultOptions:
    """The options that say where a result is saved and which exit code it gives."""

    out: Annotated[Path | None, Parameter(help=OUT_HELP)] = None
    exit_code: Annotated[bool, Parameter(help=EXIT_CODE_HELP)] = False


def per_mille(share: str) -> int:
    """Parse a share such as 20% or 0.2, and return it in thousandths."""
    text, scale = (share[:-1], 10) if share.endswith("%") else (share, 1000)
    try:
        value = real_number(text, "percent") * scale
    except InvalidField:
        value = math.nan
    if not 0 <= value <= 1000:
        raise InvalidField(
            f"{share[:20]!r} is not a valid share of the providers",
            field="colluders",
            limit="0% to 100%, or 0 to 1",
            fix="pass a share such as 20% or 0.2",
        )
    return round(value)
