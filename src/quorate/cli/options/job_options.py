"""The options of `run`, `submit` and `quote`. `cli/jobs/job_draft.py` turns them into a job.

Each annotation ends with the option's scope: the modes (`modes.py`) that support it. Validation and help use the scope.
Annotations are not postponed (`from __future__`), because cyclopts would then evaluate them five times per command.
"""

import math
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Annotated, Literal

from cyclopts import Group, Parameter

from quorate.cli.options.modes import (
    ANY_COMMAND,
    ONE_JOB,
    PROGRAMS,
    PROJECTS,
    PROVIDERS,
    SCRIPTS,
    SHARES,
    SPLITS,
    Mode,
    Scope,
)
from quorate.client.user_text.typed_numbers import real_number
from quorate.errors import InvalidField
from quorate.model.buying import Way
from quorate.model.demands import CUT_TEXT, SCRIPT_WORDS, ProofMethod
from quorate.model.job import PARTS
from quorate.privacy.tiers import tier_called
from quorate.verify.methods import (
    CHECK,
    DEFAULT_FOR_ONE,
    DEFAULT_IF_RESULTS_DIFFER,
    METHODS,
    VOTE,
    method_named,
)

WHAT = Group("Program, inputs and outputs", sort_key=1)
CHECKED = Group("Privacy and proof", sort_key=2)
TABLES = Group("Tables, for secret shares and --each-row", sort_key=2.5)
SPLIT = Group("For --privacy split", sort_key=2.7)
LIMITS = Group("Limits", sort_key=3)
NEEDS = Group("Machine requirements: matched against offers, not enforced", sort_key=4)
CLOCKS = Group("Timeouts and budget", sort_key=5)
BUYING = Group("Ways to buy", sort_key=5.5)
MODULES = Group("For WebAssembly modules", sort_key=6)
SPELLINGS = Group("Other spellings", sort_key=7)

PROOF_HELP = (
    f"How the result is checked: {', '.join((f'{name} ({method.summary})' for name, method in METHODS.items()))}. "
    f"Without this option, your own node runs the job if it can. Otherwise the default is {CHECK}, or "
    f"{DEFAULT_FOR_ONE} with --replication 1, {VOTE} with --threshold, and {DEFAULT_IF_RESULTS_DIFFER} for a program "
    "whose results differ between machines."
)
OPERATORS_HELP = "Use only these operators, such as acme,north,uni (default: any). quorate network members lists them."
OUT_HELP = (
    "Save new and changed files in this directory (default: the current one). They replace older ones, which quorate "
    "undo restores. For a catalogue model: the output file."
)
EXIT_CODE_HELP = "If the program fails with its own exit code, exit with that code instead of 51."


def _is_ordinary_tier(name: str) -> bool:
    tier = tier_called(name)
    return not (tier.is_joint or tier.is_split)


# The scopes that several options share, or that are too long for an annotation.
ON_SHARES = Scope(SHARES | ANY_COMMAND, needs="--privacy shares")
ON_SPLIT = Scope(SPLITS | ANY_COMMAND, needs="--privacy split")
FOR_PROGRAMS = Scope(SCRIPTS, fixes={Mode.MODEL | SHARES: "omit {option}, and pass each input with --file"})
FOR_SCRIPTS = Scope(SCRIPTS)
FOR_FETCHING = Scope(
    SCRIPTS & ~(Mode.EACH | ANY_COMMAND),
    fixes={Mode.SUBMIT: "use quorate run, because fetching needs a second run"},
    excludes=("key",),
    reasons={"key": "fetching needs a second run"},
)
FOR_STEPS = replace(FOR_SCRIPTS, modes=SCRIPTS & ~(Mode.EACH | Mode.WASM_BUNDLE), deferred=Mode.WASM_BUNDLE)
FOR_PACKAGES = replace(FOR_STEPS, modes=FOR_STEPS.modes | Mode.EACH)
FOR_CONTAINERS = Scope(PROGRAMS, fixes={PROJECTS: "omit {option}"})
FOR_IMAGES = Scope(PROGRAMS, requires="container", is_before_program=True)
FOR_NAMED_VOTES = Scope(
    PROGRAMS,
    is_before_program=True,
    fixes={PROJECTS: "omit {option}, or run the script as an ordinary job; with --each, add --away"},
)
FOR_CHAINS = replace(
    FOR_NAMED_VOTES,
    excludes=("array", "anonymous", "buy", "resume", "key"),
    reasons={"key": "the same command continues a chain"},
)
FOR_KEPT_FOLDERS = replace(FOR_NAMED_VOTES, requires="checkpoint_exit_code")
FOR_MODULES = Scope(PROGRAMS, deferred=PROJECTS | SPLITS)
FOR_PROFILE = Scope(PROGRAMS | PROJECTS | SPLITS, excludes=("container",))
FOR_CORES = Scope(SCRIPTS, only={Mode.CONTRACT | SPLITS: lambda count: count == 1}, excludes=("cpu_cores",))
FOR_STDIN = Scope(
    (SCRIPTS | SPLITS | Mode.MODEL) & ~Mode.EACH,
    fixes={
        SHARES: "only a Python function can run on secret shares, so pass its tables with --file instead of {option}; "
        "for an .onnx model, keep {option} and use --privacy shares,split with --epsilon"
    },
)
FOR_ARRAY = replace(FOR_PROGRAMS, modes=ONE_JOB | Mode.HERE | PROJECTS, deferred=SPLITS, excludes=("input",))
FOR_ARRAY_TIME = Scope(FOR_ARRAY.modes, requires="array", fixes={FOR_ARRAY.modes | SPLITS: "use --run-seconds"})
FOR_TIME = Scope(SCRIPTS | PROVIDERS | Mode.SHARES)
FOR_LIMITS = Scope(SCRIPTS | PROVIDERS, fixes={SHARES: "omit {option}; the limits are derived from the function"})
NOT_A_SCRIPT = {PROJECTS: "run it without --bundle, --seeds, --on and --slurm; --each runs it for many files"}
FOR_WASM = Scope(PROGRAMS | Mode.CONTRACT | SPLITS, fixes=NOT_A_SCRIPT, excludes=("container",))
FOR_TIER = replace(FOR_MODULES, fixes=FOR_LIMITS.fixes)
FOR_ARGUMENTS = Scope(SCRIPTS | Mode.CONTRACT | Mode.MODEL | SHARES)
FOR_OUT = Scope(SCRIPTS | PROVIDERS, fixes={SHARES: "omit --out, and add > FILE to save the result"})

# These options need a network, so their scopes exclude Mode.HERE.
FOR_OFFERS = Scope(PROVIDERS | Mode.SHARES)
FOR_WEAKNESSES = Scope(
    FOR_OFFERS.modes | Mode.BUNDLE | Mode.WASM_BUNDLE | Mode.SAVE,
    only={
        Mode.HERE: lambda names: {*names} <= {CUT_TEXT, *SCRIPT_WORDS},
        Mode.PROJECT | Mode.AWAY: lambda names: {*names} <= {*SCRIPT_WORDS},
    },
)
FOR_GPUS = Scope(ONE_JOB | Mode.MODEL, deferred=Mode.EACH | Mode.CONTRACT | SPLITS | Mode.SHARES)
FOR_NETWORKS = Scope(PROVIDERS | Mode.SHARES | Mode.AWAY)
FOR_WAITING = Scope(
    PROVIDERS & ~Mode.SHARES_SPLIT | Mode.AWAY,
    fixes={Mode.SHARES | Mode.SHARES_SPLIT: "omit {option}; jobs on shares do not wait for a slot"},
    is_before_program=True,
)
SAVE_FIRST = {Mode.PROJECT: "omit --away, or save the command with --save and then run quorate run --away"}
FOR_BUYING = Scope(PROVIDERS & ~Mode.EACH)
FOR_WAY = replace(FOR_BUYING, only={Mode.MODEL: lambda way: way not in ("stoppable", "reserved")})
FOR_RESERVING = Scope(FOR_BUYING.modes & ~Mode.MODEL)
FOR_CHECKS = Scope(PROVIDERS, fixes={Mode.SHARES: "omit {option}; three operators always compute, and two must agree"})
FOR_REPLICATION = replace(FOR_CHECKS, modes=PROVIDERS | Mode.AWAY, only={Mode.SHARES: lambda count: count == PARTS})
FOR_THRESHOLD = replace(FOR_REPLICATION, only={Mode.SHARES: lambda count: count == 2})
FOR_PROOF = replace(
    FOR_CHECKS,
    only={
        Mode.SHARES: lambda name: name == VOTE,
        Mode.EACH: lambda name: not method_named(name).is_proved,
        SPLITS: lambda name: name != CHECK,
    },
)
FOR_PROVING = Scope(Mode.CONTRACT | ANY_COMMAND, deferred=Mode.JOB | Mode.EACH | SPLITS)
FOR_PRIVACY = Scope(PROVIDERS | SHARES, only={Mode.EACH | Mode.MODEL: _is_ordinary_tier})
KEY_SCOPE = Scope(FOR_OFFERS.modes & ~(Mode.EACH | Mode.SHARES_SPLIT))


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class TableFileOptions:
    """The options that say how the file of a table is read, by one owner or by several."""

    decimal: Annotated[str, Parameter(group=TABLES), ON_SHARES] = ""
    """The decimal mark, a point or a comma (default: detected for each column)."""
    separator: Annotated[str, Parameter(group=TABLES), ON_SHARES] = ""
    """The separator between cells: one character, tab or space (default: detected)."""
    quotes: Annotated[str, Parameter(group=TABLES), ON_SHARES] = ""
    """How to parse double quotes. enclose: they surround a cell. text: they are ordinary characters."""
    header_row: Annotated[int | None, Parameter(group=TABLES), ON_SHARES] = None
    """The number of the row with the column names, from 1. With 0 there is no such row, and the columns are named 1, 2
    and so on."""
    encoding: Annotated[str, Parameter(group=TABLES), ON_SHARES] = ""
    """The encoding of a table that is not UTF-8 or UTF-16, such as cp1252 or shift-jis."""
    sheet: Annotated[str, Parameter(group=TABLES), ON_SHARES] = ""
    """The sheet of a workbook to read, by name or by number from 1."""
    missing: Annotated[str, Parameter(group=TABLES), ON_SHARES] = ""
    """How to treat empty cells in a used column. drop: skip those rows. drop-text: also skip rows with text in place of
    a number. zero: count them as 0 (default: report an error)."""
    totals: Annotated[str, Parameter(group=TABLES), ON_SHARES] = ""
    """keep or drop the rows that are sums of other rows (default: an obvious one is dropped, and a doubtful one is an
    error)."""
    rows: Annotated[tuple[str, ...], Parameter(group=TABLES), ON_SHARES] = ()
    """The rows that are data, numbered as in a spreadsheet, such as 2-40,45 or 5- (Parquet counts from 0). They are not
    searched for totals. Repeatable."""
    skip_rows: Annotated[tuple[str, ...], Parameter(group=TABLES), ON_SHARES] = ()
    """The rows to leave out, written like --rows. Repeatable."""
    where: Annotated[tuple[str, ...], Parameter(group=TABLES), ON_SHARES] = ()
    """Use only the rows with COLUMN=VALUE, or with COLUMN!=VALUE. Several = for one column are alternatives.
    Repeatable."""
    footnotes: Annotated[str, Parameter(group=TABLES), ON_SHARES] = ""
    """ignore: read a number without the footnote mark after it, as in 7386(4) or 12 p."""
    hidden: Annotated[str, Parameter(group=TABLES), ON_SHARES] = ""
    """keep (default) or drop the rows that a workbook hides."""
    uneven: Annotated[str, Parameter(group=TABLES), ON_SHARES] = ""
    """keep: read rows with more or fewer cells than the header, starting from the left."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class TableOptions(TableFileOptions):
    """The options for reading a table, plus those that say what its columns contain.

    With several owners, the proposal describes the columns instead.
    """

    places: Annotated[tuple[str, ...], Parameter(group=TABLES), ON_SHARES] = ()
    """The decimal places to keep: 2 for all columns, or cost=2 for one (default: 6; 0 for integers). Repeatable."""
    range: Annotated[tuple[str, ...], Parameter(group=TABLES), ON_SHARES] = ()
    """The lowest and highest value of a column, such as age=0,120. The operators see it (default: -2^31 to
    2^31). Repeatable."""
    categories: Annotated[tuple[str, ...], Parameter(group=TABLES), ON_SHARES] = ()
    """The strings that a column may contain, such as smoker=no,yes. They count as 0, 1 and so on. Repeatable."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class JobOptions(TableOptions):
    """The options that describe a job."""

    file: Annotated[tuple[str, ...], Parameter(group=WHAT), Scope(SCRIPTS | Mode.MODEL | SHARES, deferred=SPLITS)] = ()
    """A file to put in the program's working directory. NAME=PATH renames it there. Repeatable."""
    dir: Annotated[tuple[str, ...], Parameter(group=WHAT), FOR_PROGRAMS] = ()
    """A directory to send with all its files, like --file. Repeatable."""
    data: Annotated[tuple[str, ...], Parameter(group=WHAT), FOR_PROGRAMS] = ()
    """A data set to put in the working directory: a name from `quorate data add`, or the path of a large file or
    directory. Repeatable."""
    env: Annotated[tuple[str, ...], Parameter(group=WHAT), Scope(SCRIPTS)] = ()
    """An environment variable for the program: NAME=value, or NAME to pass its current value. Repeatable."""
    name: Annotated[str, Parameter(group=WHAT), FOR_NETWORKS] = ""
    """A name to find the job by. It is not encrypted: your node and your tenant can read it."""
    runtime: Annotated[str, Parameter(group=WHAT), Scope(SCRIPTS)] = ""
    """The runtime for a script: native, or python or python-small in WebAssembly (default: native if the script imports
    packages and enough providers offer it)."""
    cores: Annotated[int | None, Parameter(group=WHAT), FOR_CORES] = None
    """The number of cores that a native script or a container uses (default: 1). With more, the providers' results may
    differ."""
    then: Annotated[tuple[str, ...], Parameter(group=WHAT), FOR_STEPS] = ()
    """A further step of the same job, which runs if the previous step succeeds: a script, a notebook or make. Put its
    arguments inside the same quotes. Repeatable."""
    as_of: Annotated[str, Parameter(group=WHAT), FOR_PACKAGES] = ""
    """Use the newest versions on this date for packages that the project has not pinned: a date such as 2019-03-01, or
    `commit` for the date of the last git commit."""
    nearest_versions: Annotated[bool, Parameter(group=WHAT), FOR_SCRIPTS] = False
    """If a job cannot use a pinned or installed package, accept the nearest one that it can. Results may change."""
    python_version: Annotated[str, Parameter(group=WHAT), FOR_SCRIPTS] = ""
    """The Python version, such as 3.8, for a project that specifies none. `python3.8 SCRIPT` means the same."""
    packages_from: Annotated[Path | None, Parameter(group=WHAT), FOR_PACKAGES] = None
    """Read the packages from this file only, such as environment.yml (default: the project's files). `activated` takes
    only the activated environment."""
    package: Annotated[tuple[str, ...], Parameter(group=WHAT), replace(FOR_PACKAGES, is_before_program=True)] = ()
    """A Python package that the project does not list, such as dipy or dipy==1.9.0. Repeatable."""
    render_to: Annotated[str, Parameter(group=WHAT), replace(FOR_SCRIPTS, is_before_program=True)] = ""
    """Render R Markdown and Quarto documents to typst (a PDF without LaTeX), html or docx, whatever they ask for."""
    octave: Annotated[bool, Parameter(group=WHAT), replace(FOR_SCRIPTS, is_before_program=True)] = False
    """Run .m files with Octave, because a job cannot have MATLAB. Results may differ."""
    container: Annotated[str, Parameter(group=WHAT), Scope(PROGRAMS, fixes=NOT_A_SCRIPT)] = ""
    """Run in this image: a file from docker save, an OCI archive, or HOST/NAME:TAG or docker://NAME, which is pulled
    with skopeo. PROGRAM is then the first argument of its entry point, or else a command in it (default: the image's
    own command). Without --file and --dir, the files in the current directory that the command names are encrypted and
    sent."""
    share_private_image: Annotated[bool, Parameter(group=WHAT), FOR_IMAGES] = False
    """Use your registry login without first trying anonymously. With --public, also publish an image that needs a
    login, without asking. Put it before PROGRAM."""
    entrypoint: Annotated[str | None, Parameter(group=WHAT), replace(FOR_CONTAINERS, is_before_program=True)] = None
    """Run this program in place of the image's entry point and command, as Docker does. With '', PROGRAM runs by
    itself. Put it before PROGRAM."""
    without: Annotated[tuple[str, ...], Parameter(group=WHAT), Scope(SCRIPTS)] = ()
    """Deny the program access to clock, environment, files or random. Repeatable."""
    send_needed: Annotated[bool, Parameter(group=WHAT), replace(FOR_SCRIPTS, excludes=("skip_missing",))] = False
    """Send the files in the current directory that the script needs, without asking."""
    skip_missing: Annotated[bool, Parameter(group=WHAT), FOR_SCRIPTS] = False
    """Run the script or container even if it looks for files that you did not send."""
    fetch: Annotated[bool, Parameter(group=WHAT), FOR_FETCHING] = False
    """Download on this machine, without credentials, what the script tries to download, and run it again with the
    responses."""
    fetch_private: Annotated[bool, Parameter(group=WHAT), FOR_FETCHING] = False
    """Like --fetch, but also allow loopback, private and link-local addresses."""
    seed: Annotated[int | None, Parameter(group=WHAT), replace(FOR_SCRIPTS, modes=SCRIPTS | Mode.MODEL)] = None
    """Any integer (default: a fresh, secret seed). The same command then draws the same random numbers. They differ
    between runtimes, and in WebAssembly or a container also with the files."""
    input: Annotated[Path | None, Parameter(group=WHAT, allow_leading_hyphen=True), FOR_STDIN] = None
    """A file for the program's standard input, or - to wait for this command's own (default: what < or | supplies). For
    a model: a .npy, .npz or text file."""
    array: Annotated[Path | None, Parameter(group=WHAT, allow_leading_hyphen=True), FOR_ARRAY] = None
    """Instead of --input: run the program once for each line of this file, 1 to 4096 lines. All runs share one vote."""
    input_type: Annotated[str, Parameter(group=WHAT), Scope((SCRIPTS | SPLITS) & ~Mode.EACH)] = ""
    """The media type of the input, such as application/json. An input of another type is rejected."""
    output_type: Annotated[str, Parameter(group=WHAT), Scope(SCRIPTS | SPLITS)] = ""
    """The expected media type of the result. Fetching a result of another type is an error."""

    secret: Annotated[tuple[str, ...], Parameter(group=TABLES), ON_SHARES] = ()
    """A secret argument of the function, such as weights=0.2,-0.5. Each --file is a secret table. Repeatable."""

    privacy: Annotated[str | None, Parameter(group=CHECKED), FOR_PRIVACY] = None
    """Who can read your data. sealed (the default): the providers that run the job. shares: none of three operators
    alone, but any two of them together; PROGRAM is then a script with a @qs.program. enclave: only an enclave; here it
    is SIMULATED, so it needs --allow sim-enclave. split: the first and last layers of a model run on this machine, but
    what is sent may reveal the input; also shares,split and split,enclave. none: everyone."""
    operators: Annotated[str | None, Parameter(group=CHECKED, help=OPERATORS_HELP), FOR_NETWORKS] = None
    anonymous: Annotated[bool, Parameter(group=CHECKED), Scope(ONE_JOB | Mode.CONTRACT | Mode.SPLIT)] = False
    """Pay with a note or a ticket, under a new identity. You are anonymous only among the others who hold such notes or
    tickets."""
    metadata: Annotated[Literal["plain", "padded"] | None, Parameter(group=CHECKED), Scope(PROVIDERS)] = None
    """padded hides sizes and timing: input, result and log have fixed sizes, the job pays for all of its fuel, and it
    is sent in a batch (default: plain)."""
    public: Annotated[bool, Parameter(group=CHECKED), Scope(PROVIDERS & ~SPLITS, excludes=("private",))] = False
    """Encrypt nothing: everyone on the network can read the script, files, input and result. --proof stark needs
    this."""
    repeatable: Annotated[bool, Parameter(group=CHECKED), FOR_CONTAINERS] = False
    """Fix a container's clock and random numbers, as a check does, also with --here or --proof trust. That works for
    programs that use glibc."""
    vote_on: Annotated[tuple[str, ...], Parameter(group=CHECKED), FOR_NAMED_VOTES] = ()
    """Vote only on the exit code and on the files that match this pattern, such as 'out/*.bam', for a container or a
    native script. All other output comes from one provider, and is saved in unchecked-job-ID/.
    Repeatable; put it before PROGRAM."""
    same_processor: Annotated[bool, Parameter(group=CHECKED), Scope(ONE_JOB | Mode.EACH)] = False
    """Use only providers whose processors are from one vendor, for a native script whose last digits depend on the
    processor."""
    replication: Annotated[int | None, Parameter(group=CHECKED), FOR_REPLICATION] = None
    """How many runs must agree at least (default: 3). In a vote, how many providers run the job (default: 4, of which
    3 must agree)."""
    proof: Annotated[ProofMethod | None, Parameter(group=CHECKED, help=PROOF_HELP), FOR_PROOF] = None
    threshold: Annotated[int | None, Parameter(group=CHECKED), FOR_THRESHOLD] = None
    """With --proof quorum: how many of the providers must agree (default: the network's fraction, usually 7 in 10,
    rounded up)."""
    bond: Annotated[int | None, Parameter(group=CHECKED), Scope((PROVIDERS | Mode.AWAY) & ~Mode.MODEL)] = None
    """The amount that each provider loses if a jury refutes its result, in micro-credits (default: the network's,
    usually 1,000). You pay each chosen provider a thousandth of it per day."""
    away: Annotated[bool, Parameter(group=CHECKED), replace(FOR_NETWORKS, fixes=SAVE_FIRST)] = False
    """Run the job on other providers for pay, even if your own node could run it. With --each or --each-row, this sends
    a script to providers. Without PROGRAM, providers run the saved command and vote."""
    one_in: Annotated[int | None, Parameter(group=CHECKED), FOR_CHECKS] = None
    """Repeat one job in N as a check: with --proof rerun on another provider (default: 10), with --proof spot on your
    side (default: 20)."""
    allow: Annotated[tuple[str, ...], Parameter(group=CHECKED), FOR_WEAKNESSES] = ()
    """Accept a weakness by name (default: none). sim-...: that simulated part. own-sequencer: a ledger that your own
    side runs. other-build: other weights or code in place of a catalogue model. untested-enclave: see --measurement.
    readable-activations: a split that reveals the input. secret-argument: with --bundle or --save, an argument that
    looks like a password. cut-text: a model reads only the start of a text that is too long. ray: a sealed job may
    run on a provider's Ray cluster, whose users can read it. data-range: operators of secret shares see ranges and
    decimal places that follow from the data. known-seed: secrets, or noise over withheld data, come from a seed that
    others know. old-data: a data set whose files you have changed since you added it. unsent-variables: the script
    does not get a variable that it reads and that you have set. no-network: the script tries in vain to reach the
    network. missing-packages: it lacks a package or a program, and goes on. c-locale: it names a locale, and gets the
    locale C. lost-files: the program leaves what a result cannot contain, such as a pipe. old-clock:
    a project keeps the clock that an earlier release has saved. public-password: with --public, code has a password in
    a URL. simulated-clock: a checked script measures a duration, which is then too short. Repeatable."""
    measurement: Annotated[tuple[str, ...], Parameter(group=CHECKED), Scope(PROVIDERS & ~Mode.MODEL)] = ()
    """With --privacy enclave: use only SEV-SNP or TDX machines with this launch measurement, in hex. Repeatable. This
    has never run on real hardware, so it needs --allow untested-enclave."""

    cut: Annotated[str | None, Parameter(group=SPLIT), ON_SPLIT] = None
    """Where to split the model: two layer depths or tensor names, such as 1,5 (default: one layer at each end)."""
    epsilon: Annotated[float | None, Parameter(group=SPLIT), ON_SPLIT] = None
    """Send a bottleneck of at most 16 values, with the noise for this differential privacy epsilon; smaller is more
    private. Each model has a total epsilon budget of 1000."""
    samples: Annotated[Path | None, Parameter(group=SPLIT), ON_SPLIT] = None
    """Inputs like yours for the reconstruction test, as for quorate model test (default: built-in samples)."""

    hours: Annotated[float | None, Parameter(group=LIMITS), replace(FOR_TIME, excludes=("run_seconds",))] = None
    """The time limit in hours (default: 1; none with --here; 30 s for a model). Fuel and budget grow with it."""
    run_seconds: Annotated[float | None, Parameter(group=LIMITS), FOR_TIME] = None
    """The time limit in seconds, instead of --hours. A WebAssembly module without imports has smaller defaults: 30 s,
    64 MiB, 1e10 fuel, 1 MiB of output."""
    memory_mib: Annotated[int | None, Parameter(group=LIMITS), FOR_LIMITS] = None
    """The memory limit for the program and its files, in MiB (default: what the providers offer, or with --here what
    this machine has; at most 1024 for WebAssembly on a network)."""
    fuel: Annotated[int | None, Parameter(group=LIMITS), FOR_LIMITS] = None
    """The limit on work, roughly in instructions, such as 1e11 (default: what the budget buys, at most 1e13)."""
    checkpoint_exit_code: Annotated[int | None, Parameter(group=LIMITS), FOR_CHAINS] = None
    """If the program exits with this code, such as 85, start it again with the files that it has left. The limits are
    then for each such segment, and --budget is for all. The same command continues after an interruption. Put it before
    PROGRAM."""
    keep_dir: Annotated[tuple[str, ...], Parameter(group=LIMITS), FOR_KEPT_FOLDERS] = ()
    """For a container with --checkpoint-exit-code: also pass tmp/ or resume/ of the working directory to the next
    segment. Repeatable; put it before PROGRAM."""
    array_seconds: Annotated[float | None, Parameter(group=LIMITS), FOR_ARRAY_TIME] = None
    """The time limit for all runs of an array together, in seconds (default: the limit of one run, or the sum of their
    limits up to 600 if that is more)."""
    output_kib: Annotated[int | None, Parameter(group=LIMITS), FOR_LIMITS] = None
    """The size limit for the program's output and new files, in KiB (default: what the network allows, or with --here
    the free disk space)."""

    cpu_cores: Annotated[int | None, Parameter(group=NEEDS), FOR_OFFERS] = None
    """The cores that the machine must have, and the maximum that a container or native script uses (default: 1)."""
    storage_mib: Annotated[int | None, Parameter(group=NEEDS), FOR_OFFERS] = None
    """The free storage that the machine must have, and the maximum size of the program's files, in MiB."""
    bandwidth_kib: Annotated[int | None, Parameter(group=NEEDS), FOR_OFFERS] = None
    """The bandwidth that the machine must have, and the maximum transfer rate of the job's files, in KiB per second."""
    gpu_units: Annotated[int | None, Parameter(group=NEEDS), FOR_GPUS] = None
    """With 1, use only providers that sell the function on a GPU. Other kinds of program cannot use it. This has never
    run on a GPU."""
    region: Annotated[tuple[str, ...], Parameter(group=NEEDS), FOR_NETWORKS] = ()
    """A region where the job may run (default: anywhere). Repeatable."""
    label: Annotated[tuple[str, ...], Parameter(group=NEEDS), FOR_NETWORKS] = ()
    """A label for policies, as NAME=WORD, where NAME is region, domain, risk, data_class or purpose. It is not
    encrypted. Repeatable."""
    no_ray: Annotated[bool, Parameter(group=NEEDS), FOR_OFFERS] = False
    """Keep a public job, or one on secret shares, off providers' Ray clusters too."""

    match_seconds: Annotated[float | None, Parameter(group=CLOCKS), FOR_NETWORKS] = None
    """The timeout for finding providers and reserving the money, in seconds (default: 30)."""
    transfer_seconds: Annotated[float | None, Parameter(group=CLOCKS), FOR_NETWORKS] = None
    """The timeout for providers to fetch the job and start, in seconds (default: 300, or more for large files). Without
    --wait-seconds it also limits the wait for a slot, and below 900 a late provider then gets a substitute, which
    favours colluders on a busy network."""
    wait_seconds: Annotated[float | None, Parameter(group=CLOCKS), FOR_WAITING] = None
    """How long the job may wait, in seconds, in addition to the transfer (default: a day for a free slot, and a week
    for operators that are offline)."""
    verify_seconds: Annotated[float | None, Parameter(group=CLOCKS), FOR_NETWORKS] = None
    """The timeout for the remaining votes after the first one, in seconds (default: 60)."""
    prove_seconds: Annotated[float | None, Parameter(group=CLOCKS), FOR_PROVING] = None
    """With --proof stark: the timeout for proving, in seconds (default: 300)."""
    budget: Annotated[int | None, Parameter(group=CLOCKS), FOR_NETWORKS] = None
    """The maximum to reserve for the job, in micro-credits (default: 100,000,000). For many runs, a budget that you
    name is for all of them together."""

    buy: Annotated[Literal["now", Way] | None, Parameter(group=BUYING), FOR_WAY] = None
    """How to buy the job. now (the default): at the listed prices. negotiate: offer a --price. auction: the lowest
    sealed bids win. stoppable: cheaper, but the provider may stop the job. reserved: on machines reserved for you.
    friend: from a friend's node."""
    price: Annotated[int | None, Parameter(group=BUYING), FOR_BUYING] = None
    """The maximum that one provider may charge if the run uses all of its limits, in micro-credits."""
    bid_seconds: Annotated[float | None, Parameter(group=BUYING), FOR_BUYING] = None
    """The time that providers have to respond or bid, in seconds (default: 30)."""
    batch: Annotated[int | None, Parameter(group=BUYING), FOR_RESERVING] = None
    """Hold one auction for N equal jobs. Submit each of them with the same options."""
    from_: Annotated[str | None, Parameter(name="--from", group=BUYING), FOR_RESERVING] = None
    """When a reservation begins, such as 18:00 or +2h (default: now)."""
    until: Annotated[str | None, Parameter(group=BUYING), FOR_RESERVING] = None
    """When a reservation ends, such as 20:00, or +2h after it begins (default: use your existing reservation)."""
    machines: Annotated[int | None, Parameter(group=BUYING), FOR_RESERVING] = None
    """The number of machines to reserve (default: 1)."""
    resume: Annotated[str | None, Parameter(group=BUYING), Scope(ONE_JOB)] = None
    """Continue from what the stopped job with this id has saved. Pass the same program, files and input as before."""

    dependency: Annotated[tuple[Path, ...], Parameter(group=MODULES), FOR_MODULES] = ()
    """A module from which the program imports functions, as blake3:DIGEST. Repeatable, up to 16 times."""
    entry: Annotated[str, Parameter(group=MODULES), replace(FOR_MODULES, modes=PROGRAMS | SHARES)] = ""
    """The exported function to call (default: run for a pure module, _start for a command). With --privacy shares: the
    function to run, if the script has several."""
    profile: Annotated[Literal["pure", "command"] | None, Parameter(group=MODULES), FOR_PROFILE] = None
    """What the module may import: nothing (pure), or WASI (command) (default: detected from the module)."""
    tier: Annotated[Literal["light", "full"] | None, Parameter(group=MODULES), FOR_TIER] = None
    """A named set of limits: light (16 MiB, 10^8 fuel, 5 s) or full (256 MiB, 10^10 fuel, 30 s)."""

    wasm: Annotated[Path | None, Parameter(group=SPELLINGS), FOR_WASM] = None
    """The program, in place of PROGRAM."""
    arg: Annotated[tuple[str, ...], Parameter(group=WHAT, allow_leading_hyphen=True), FOR_ARGUMENTS] = ()
    """One argument for the program. Repeatable. For a contract, and with --privacy shares, write NAME=value; with
    shares the operators see it."""
    private: Annotated[bool, Parameter(group=SPELLINGS), Scope((PROVIDERS | Mode.HERE | PROJECTS) & ~SPLITS)] = False
    """Encrypt the job. This is already the default without --public."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class ResultOptions:
    """The options that say where a result is saved and which exit code it gives."""

    out: Annotated[Path | None, Parameter(help=OUT_HELP), FOR_OUT] = None
    exit_code: Annotated[bool, Parameter(help=EXIT_CODE_HELP), Scope(FOR_OUT.modes & ~Mode.MODEL)] = False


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
