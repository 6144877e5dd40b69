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
    """The program, inputs and options of a run, as the user has given them.

    `inputs` holds the standard input of each run; several inputs make a job array. `note` receives warnings and
    progress messages, one line each. `data` holds names of data sets under QUORATE_HOME, data sets from `Client.data`,
    or paths of files and directories that are read-only in the job.
    """

    program: str | os.PathLike[str]
    arguments: Sequence[str] = ()
    files: Sequence[Named] = ()
    folders: Sequence[Named] = ()
    data: Sequence[str | DataSet] = ()
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)
    inputs: Sequence[bytes] = field(default=(b"",), repr=False)
    is_input_pending: bool = False
    """Whether the command's standard input is a pipe that has had no data so far, but may still get some."""
    runtime: str = ""
    cores: int | None = None
    """The cores that a native script or a container uses."""
    same_processor: bool = False
    """For a native script: whether all providers must have processors from the same manufacturer."""
    container: bool = False
    """Whether `program` is an image: a saved one, or its name in a registry. As in Docker, `arguments` then go to
    the image's entry point in place of its own command."""
    share_private_image: bool = False
    """Whether providers may read an image that its registry gives only to users who have logged in."""
    entrypoint: str | None = None
    """The program that replaces the image's entry point and its own command. If it is empty, `arguments` name one."""
    entrypoint_files: Sequence[Named] = ()
    """Files that are sent only if `arguments` go to an entry point, because the first of them is then no program."""
    repeatable: bool = False
    """Whether every run of the container is to write the same bytes, so that it gets pins and can be checked."""
    vote_on: Sequence[str] = ()
    """For a container or a native script: patterns of the files that providers vote on, with the exit code. All other
    output then comes from one provider, and is unchecked. For a container, this implies `repeatable`."""
    kept_folders: Sequence[str] = ()
    """For a container that runs in segments: the reserved directories that pass to the next segment."""
    one_in: int | None = None
    """For a model: the client reruns one in this many jobs as a spot check."""
    public: bool = False
    anonymous: bool = False
    """Whether to withhold local directory names, the time zone and file modification times from the job."""
    without: Sequence[str] = ()  # what the program may not use: "clock", "environment", "files" or "random"
    limits: NamedLimits = field(default_factory=NamedLimits)
    needed: Literal["ask", "send", "skip"] = "ask"
    """How to handle local files that a script needs but the user has not named. "ask" fails if `ask` is None."""
    ask: Callable[[str], bool] | None = None
    """Prompts the user with a question, and returns whether the answer is yes."""
    readers: str = "The providers that run it can read them, and in a dispute all others that may run it"
    """The sentence in that prompt that states who can read the files. It is empty if the job runs locally."""
    command_with: Callable[[Sequence[str]], str] | None = None
    """Returns the user's command with extra options, for error messages. If None, errors name Python keywords."""
    is_uploaded: bool = False
    """Whether the files come from a web form. The current directory is then not the user's, and is never searched."""
    file_times_ns: Mapping[str, int] = field(default_factory=dict)
    """For uploaded files: the known modification times, by path in the job."""
    empty_folders: Sequence[str] = ()
    """The paths of additional directories to create in the job."""
    modules: Sequence[str] = ()
    """Modules of the user's environment that an earlier run failed to import."""
    programs: Sequence[str] = ()
    """Programs from conda-forge that an earlier run tried to start."""
    r_packages: Sequence[str] = ()
    """R packages that an earlier run has tried to load."""
    opened: Mapping[str, bool] = field(default_factory=dict)
    """For packages of the activated environment, by name: whether an earlier run tried to use the package."""
    fetch: Literal["", "internet", "anywhere"] = ""
    """Which URLs that a script downloads may be fetched without a prompt. `anywhere` includes private addresses."""
    downloads: Mapping[str, bytes] = field(default_factory=dict, repr=False)
    """Files with the download responses that earlier runs lacked, by path in the job."""
    seed: int | None = None
    """The seed of the random numbers that the user has named. Without one, each job gets a fresh seed."""
    unsent_seeds: Mapping[str, str] = field(default_factory=dict)
    """For a function: where its program has seeded the global generator of each package, which the job does not do."""
    allow: Collection[str] = ()
    """The weaknesses that the user accepts by name. Drafting acts on those in `SCRIPT_WORDS`."""
    takes_variables: bool = False
    """Whether the script gets the user's variables that it reads. Only a run that nobody else sees may have that."""
    has_real_clock: bool = False
    """Whether a native script gets the machine's clock. Only a run that nobody compares may have that."""
    user_variables: Sequence[str] | None = None
    """The names from `list_user_variables`, if this process has not got the user's environment, as on a host."""
    is_of_old_batch: bool = False
    """Whether the job continues a batch of an earlier release, and so keeps the environment that the batch has had."""
    time_zone: str | None = None
    """For a project: the time zone to use instead of the local one, unless the variable TZ is given."""
    hidden_seed: int | None = field(default=None, repr=False)
    """The fresh seed of one job, if the user has named none. `with_fresh_seed` draws it."""
    local_files: Sequence[LocalFile] = field(default=(), repr=False)
    """For a script: the large files that are not packed into the job's input. `builder_of` sets this field."""
    sources: Mapping[str, Path] = field(default_factory=dict, repr=False)
    """The local path of each file from `files` and `folders`, by path in the job. `builder_of` sets this field."""
    has_tree: bool = True
    """False for a chain or a request to a data owner, whose inputs and result have only the content of files."""
    symlinks: Collection[str] = field(default=(), repr=False)
    """The paths that are symbolic links in the job too. `builder_of` sets this field."""
    each_files: Sequence[str] = field(default=(), repr=False)
    """With --each: the files that take the place of the placeholder, each in its own run."""
    then: Sequence[str] = ()
    """The steps that run after `program` in the same job. Each is a program with its arguments, as in a shell."""
    versions: VersionOptions = field(default_factory=VersionOptions)
    lock_packages: Callable[[Any, Callable[[str], None]], Any] | None = None
    """For a copy of a native job: replaces the function `lock_packages`, whose types this module may not import."""
    note: Callable[[str], None] = lambda line: None
    on_chosen: Callable[[str], None] = lambda entry: None
    """For a container: prints the notes about the entry that was chosen for the job. `builder_of` sets this field."""
    recorded: Sequence[str] = ()
    """The files that an observed run of the same command read. They count as needed even if no script names them."""
    old_results: Collection[str] = ()
    """The files that earlier project runs saved. They are not sent merely because a script names them."""
    is_project: bool = False
    """Whether it is a project run, whose program may be any command. Otherwise a plain word names a function."""
    is_observed: bool = False
    """Whether the run can read most of the project's files without a prompt. The user then consents before
    publishing."""


def find_large_demand(request: RunRequest) -> str:
    """Describe the requirement of the request that exceeds the first native edition's limits, or return ""."""
    for demand, is_given in (
        ("large files", request.local_files),
        ("more than 4 GiB of memory", (request.limits.memory_bytes or 0) > LIMITS_MAX.memory_bytes),
        ("more than 64 MiB of output", (request.limits.output_bytes or 0) > LIMITS_MAX.output_bytes),
    ):
        if is_given:
            return demand
    return ""
