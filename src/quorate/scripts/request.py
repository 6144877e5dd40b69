"""Describes what a user wants to run, before it becomes a job."""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal

from quorate.environments.version_options import VersionOptions
from quorate.model.job_parts.dataset import DataSet
from quorate.model.network import LIMITS_MAX
from quorate.model.runs.large_files import LocalFile
from quorate.scripts.job_files import Named
from quorate.scripts.named_limits import NamedLimits


@dataclass(frozen=True, kw_only=True)
class RunRequest:
    """What a user wants to run.

    `inputs` has the standard input of each run; several make an array. `note` gets warnings and news of slow steps, one
    line each. `data` has names of the data sets under QUORATE_HOME, sets from `Client.data`, or paths of files and
    folders that the job can only read.
    """

    program: str | os.PathLike[str]
    arguments: Sequence[str] = ()
    files: Sequence[Named] = ()
    folders: Sequence[Named] = ()
    data: Sequence[str | DataSet] = ()
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)
    inputs: Sequence[bytes] = field(default=(b"",), repr=False)
    runtime: str = ""
    cores: int | None = None
    """The cores that a native script or a container uses."""
    same_processor: bool = False
    """Of a native script: all providers have processors of one maker."""
    container: bool = False
    """Whether `program` is a saved image. `arguments` are then the whole command if they begin with a program, and
    otherwise go to the image's entry point. Without them, the image's own command runs."""
    use_entrypoint: bool = False
    """Whether `arguments` go to the image's entry point even if they begin with a program, as in Docker."""
    entrypoint_files: Sequence[Named] = ()
    """Files that are sent only if `arguments` go to the entry point, because the first of them is then no program."""
    repeatable: bool = False
    """Says that every run of the container writes the same bytes, so that providers can vote."""
    one_in: int | None = None
    """Of a model: the client runs one job in so many again itself."""
    public: bool = False
    anonymous: bool = False
    """Keeps the names of folders, the time zone and the times of change on this machine."""
    without: Sequence[str] = ()
    limits: NamedLimits = field(default_factory=NamedLimits)
    needed: Literal["ask", "send", "skip"] = "ask"
    """What happens if a script needs files of this machine that are not named. Without `ask`, asking is an error."""
    ask: Callable[[str], bool] | None = None
    """Puts a question to the user, and returns whether the answer is yes."""
    readers: str = "The providers that run it can read them"
    """Who gets to see the files, for that question. Empty if the job stays on this machine."""
    command_with: Callable[[Sequence[str]], str] | None = None
    """The user's command with more options, for an error to quote. Without it, errors speak of Python's options."""
    is_uploaded: bool = False
    """Whether its files come from a form. The current folder is then not the user's, and is never looked into."""
    file_times_ns: Mapping[str, int] = field(default_factory=dict)
    """Of uploaded files: the times of change that are known, by their paths in the job."""
    empty_folders: Sequence[str] = ()
    """Further folders that a script finds, by their paths in the job."""
    modules: Sequence[str] = ()
    """Modules of the user's environment that an earlier run has imported in vain."""
    programs: Sequence[str] = ()
    """Programs of conda-forge that an earlier run has tried to start."""
    r_packages: Sequence[str] = ()
    """R packages that an earlier run has tried to load."""
    opened: Mapping[str, bool] = field(default_factory=dict)
    """Whether earlier runs have asked for these packages of the activated environment."""
    fetch: Literal["", "internet", "anywhere"] = ""
    """Which addresses of a script's downloads may be fetched without a question. `anywhere` adds private ones."""
    downloads: Mapping[str, bytes] = field(default_factory=dict, repr=False)
    """The files with the responses that earlier runs lacked, by their paths in the job."""
    seed: int | None = None
    """Of a script: another seed gives other random numbers."""
    time_zone: str | None = None
    """Of a project: the zone that stands for this machine's, unless the variable TZ is given."""
    hidden_seed: int | None = field(default=None, repr=False)
    """The client's addition to the default seed. `with_hidden_seed` chooses it."""
    local_files: Sequence[LocalFile] = field(default=(), repr=False)
    """The files that stay out of the input. `builder_of` finds them, for the lanes of a script."""
    sources: Mapping[str, Path] = field(default_factory=dict, repr=False)
    """The places of all that `files` and `folders` name, by their paths in the job. `builder_of` finds them too."""
    then: Sequence[str] = ()
    """The steps that run after `program` in the same job. Each is a program with its arguments, as in a shell."""
    versions: VersionOptions = field(default_factory=VersionOptions)
    lock_packages: Callable[[Any, Callable[[str], None]], Any] | None = None
    """Of a copy of a native job: it takes the place of `lock_packages`, whose types this module may not import."""
    note: Callable[[str], None] = lambda line: None
    recorded: Sequence[str] = ()
    """The files that an observed run of the same command has read. They are needed, whatever the text says."""
    old_results: Collection[str] = ()
    """The files that earlier project runs have saved. That a text names one is no reason to send it."""
    is_trial: bool = False
    """Whether it runs on this machine to predict a job, and therefore not with the seed and runtime of a bundle."""
    is_project: bool = False
    """Whether it is a project run, whose program may be any command. Otherwise a plain word names a function."""
    is_observed: bool = False
    """Whether the run sees the user's project. It then gets most files unasked, and consent comes before publishing."""


def find_large_demand(request: RunRequest) -> str:
    """Return what the request asks for that the first native edition cannot give, or an empty text."""
    for demand, is_given in (
        ("large files", request.local_files),
        ("more than 4 GiB of memory", (request.limits.memory_bytes or 0) > LIMITS_MAX.memory_bytes),
        ("more than 64 MiB of output", (request.limits.output_bytes or 0) > LIMITS_MAX.output_bytes),
    ):
        if is_given:
            return demand
    return ""
