"""The bundle options of `run`, `verify` and `rerun`, in their own module so that other uses load no bundle code."""

from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Annotated, Literal

from cyclopts import Group, Parameter

from quorate.cli.options.job_options import ResultOptions
from quorate.cli.options.modes import NATIVE_PROJECTS, Mode, Scope

PUBLISHING = Group("Publishing", sort_key=1.5)
HOSTS = Group("Servers, clusters and arrays", sort_key=1.6)

FOR_BUNDLES = Scope(
    Mode.BUNDLE | Mode.WASM_BUNDLE | Mode.SAVE,
    needs="--bundle or --save",
    fixes={Mode.JOB | Mode.HERE | Mode.PROJECT: "add --bundle FILE, or put --save before the program"},
)
FOR_WRITING = Scope(FOR_BUNDLES.modes, fixes={Mode.AWAY: "omit --bundle, and then run quorate receipt --bundle FILE"})
FOR_CONSENT = replace(FOR_BUNDLES, modes=Mode.BUNDLE | Mode.SAVE, is_before_program=True)
FOR_REPEATS = replace(FOR_CONSENT, modes=NATIVE_PROJECTS | Mode.AWAY)
FOR_MANY = replace(FOR_REPEATS, modes=FOR_REPEATS.modes | Mode.EACH | Mode.HERE)
FOR_PLAIN_RUN = Scope(FOR_CONSENT.modes, is_before_program=True, needs="--bundle", requires="bundle")
FOR_HOSTS = Scope(NATIVE_PROJECTS, is_before_program=True)


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class RunResultOptions(ResultOptions):
    """The options that say what `run` does with the result."""

    bundle: Annotated[Path | None, Parameter(group=PUBLISHING), FOR_WRITING] = None
    """Run the steps here, confirm their results, and write a signed zip of the code, the files that it read and its
    results, which anyone can verify and rerun."""
    withhold: Annotated[tuple[str, ...], Parameter(group=PUBLISHING), FOR_BUNDLES] = ()
    """With --bundle or --save: a data file, output or directory that is left out of this and later bundles, or
    `stdout` for the printed output. Repeatable."""
    disclose: Annotated[tuple[str, ...], Parameter(group=PUBLISHING), replace(FOR_BUNDLES, is_before_program=True)] = ()
    """With --bundle or --save: publish this data file or directory, or a file that git ignores, that lies outside the
    project, looks secret, was withheld, or repeats withheld data. Put it before PROGRAM. Repeatable."""
    save: Annotated[bool, Parameter(group=PUBLISHING), Scope(Mode.SAVE, is_before_program=True)] = False
    """Run here, and save the command in quorate.toml for `quorate run` and `quorate publish`. Put it before PROGRAM.
    Without PROGRAM, add the options to the saved command."""
    force: Annotated[bool, Parameter(group=PUBLISHING), FOR_MANY] = False
    """With --bundle, --save, --each, --each-row or a saved command: also run what is unchanged. With
    --checkpoint-exit-code: discard the state, and begin again. Put it before PROGRAM."""
    plain_run: Annotated[bool, Parameter(group=PUBLISHING), FOR_PLAIN_RUN] = False
    """With --bundle: also run the command once outside the sandbox, and compare the results. Your files stay
    unchanged, but the code can read all of them and use the network. Put it before PROGRAM."""
    on: Annotated[str, Parameter(group=HOSTS), FOR_HOSTS] = ""
    """Copy the project to this SSH host, run it there, and bring the results back. Put it before PROGRAM."""
    slurm: Annotated[str | None, Parameter(group=HOSTS, allow_leading_hyphen=True), FOR_HOSTS] = None
    """Run each step as a Slurm job with these options of sbatch, such as "--time 2:00:00". Put it before PROGRAM."""
    seeds: Annotated[str, Parameter(group=HOSTS), FOR_REPEATS] = ""
    """Run the first step once for each seed, such as 1-200, with its results in elements/. Put it before PROGRAM."""
    each: Annotated[str, Parameter(group=HOSTS), FOR_MANY] = ""
    """Run the program once for each file that this quoted pattern matches, with the file for {} or as its last
    argument. Results go to elements/. Modules and containers go to providers, and scripts only with --away. The same
    command later runs only what is missing. Put it before PROGRAM."""
    each_row: Annotated[str, Parameter(group=HOSTS), replace(FOR_MANY, excludes=("each", "seeds"))] = ""
    """Like --each, but run the program once for each row of this table. A cell replaces {COLUMN} in the arguments, and
    {{ is a plain brace. Each run gets the files that its row names. Put it before PROGRAM."""

    @property
    def is_detached(self) -> bool:
        return bool(self.on) or self.slurm is not None


@dataclass(frozen=True, kw_only=True)
class HostedResultOptions(RunResultOptions):
    """The same options on the host of `--on`. The user's machine will ask for consent, and sign the bundle."""

    unsent: tuple[str, ...] = ()  # the files that were not copied to the host
    lasting: tuple[str, ...] = ()
    """The paths that the project withholds from all its bundles, besides its `private_outputs`."""
    private_outputs: tuple[str, ...] = ()  # the outputs that the project keeps out of its bundles
    rows: str = ""
    """The runs of --each-row, as the JSON of a `StepArray`. The host may lack the packages that read a table."""
    saved: list[Path] = field(default_factory=list)
    """The run appends the paths of the results that it saves."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class BundleDemands:
    """The options of `verify` for bundles."""

    signer: tuple[str, ...] = ()
    """Who must have signed: a did:key, an SSH fingerprint, a file of public SSH keys or allowed signers, or a data
    owner's published directory. Repeatable."""
    id: str | None = None
    """Require the bundle to have this id, which names one exact version."""
    has: tuple[Path, ...] = ()
    """Require this file to be one of the bundle's results, and show where it came from. Repeatable."""
    page: Path | None = None
    """Instead of checking a file, write a web page to this path that checks bundles offline in a browser."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class InputOptions:
    """The options that give a rerun inputs from outside the bundle."""

    from_: Annotated[Path | None, Parameter(name="--from")] = None
    """Take the script and data from this directory, such as a git checkout. Packages, clock and seed remain those of
    the bundle."""
    seed: int | None = None
    """Use this random seed instead of the bundle's, to see how much the result depends on it. It does not replace a
    seed that the script sets."""
    file: tuple[str, ...] = ()
    """Supply a withheld or large file or directory, or replace one of the bundle's. NAME=PATH sets its name in the run.
    Repeatable."""
    input: Path | None = None
    """A file to use instead of the bundle's standard input. --from needs this if the original run had standard
    input."""
    opening: Path | None = None
    """The author's .opening file, which contains the salts needed to check the withheld files."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class RerunOptions:
    """Where the recipe runs, where its packages come from, and what is kept."""

    sign: bool = False
    """Add your signature to the bundle. It states the result that you got, even if that differs."""
    network: bool = False
    """Have providers rerun it and vote, as an encrypted job that you pay for. Their receipt is added to the bundle."""
    budget: int | None = None
    """With --network: the maximum to reserve for the job, in micro-credits (default: 100,000,000, which is 100
    credits)."""
    out: Path | None = None
    """Save the files of the rerun in this directory (default: save nothing)."""
    report: Path | None = None
    """Write a printable web page to this .html file: what ran, where, for how long, and the verdict for each output."""
    allow: tuple[Literal["carried-wheels", "less-memory", "weak-sandbox"], ...] = ()
    """Accept a risk by name. carried-wheels: install the wheels that the author put into the bundle; their code runs
    before the script. less-memory: run even if this machine has less memory than the bundle requests. weak-sandbox:
    run on a machine with neither namespaces nor Landlock, where a malicious script could reach your files."""
    save_packages: Path | None = None
    """Also copy the runtime and all packages into this directory, as an archive for reruns without a package index."""
    packages: Path | None = None
    """Take the runtime and all packages from this archive, and download nothing. You must trust whoever created it."""
    sample: int | None = None
    """For a bundle that was made with --seeds, --each or --each-row: rerun only this many runs, chosen at random."""
    on: str = ""
    """Rerun it on this SSH host. The rerun goes on if the connection ends, and your key stays here."""
    slurm: Annotated[str | None, Parameter(allow_leading_hyphen=True)] = None
    """Run each step as a Slurm job with these options of sbatch, such as "--time 2:00:00"."""
