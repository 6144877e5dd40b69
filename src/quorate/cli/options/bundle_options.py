"""The bundle options of `run`, `verify` and `rerun`, in their own module so that other uses load no bundle code."""

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

from cyclopts import Group, Parameter

from quorate.cli.options.job_options import ResultOptions

PUBLISHING = Group("Publishing", sort_key=1.5)


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class RunResultOptions(ResultOptions):
    """The options that say what `run` does with the result."""

    bundle: Annotated[Path | None, Parameter(group=PUBLISHING)] = None
    """Run the script twice here, and write a signed zip of the script, its files and its results, which anyone can
    verify and rerun."""
    withhold: Annotated[tuple[str, ...], Parameter(group=PUBLISHING)] = ()
    """With --bundle: a data file or directory that the script reads, but that is left out of the bundle. Repeatable."""


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class BundleDemands:
    """The options of `verify` for bundles."""

    signer: tuple[str, ...] = ()
    """The did:key of someone who must have signed a bundle or answer, or an owner's published directory. Repeatable."""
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
    """Use this random seed instead of the bundle's, to see how much the result depends on it."""
    file: tuple[str, ...] = ()
    """Supply a withheld or large file or directory, or replace one of the bundle's. NAME=PATH sets its name in the run.
    Repeatable."""
    input: Path | None = None
    """A file to use instead of the bundle's standard input. --from needs this if the original run had standard
    input."""
    opening: Path | None = None
    """The author's .opening file, which contains the salts needed to check the withheld files."""
