"""The options of bundles in `run` and `verify`. They stand apart, so that other uses load no code of bundles."""

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

from cyclopts import Group, Parameter

from quorate.cli.options.job_options import ResultOptions

PUBLISHING = Group("Publishing", sort_key=1.5)


@Parameter(name="*")
@dataclass(frozen=True, kw_only=True)
class RunResultOptions(ResultOptions):
    """What `run` does with the result."""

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
