"""Executes a detached run on a remote host: `python -m quorate.cli.host_driver DIRECTORY LOCK`.

`hosts/agent.py` lists the run's files. The `Order` is the command to execute, `tree` has the project, and `spool` the
files of Slurm jobs. The driver signs a bundle with a throwaway key. The user's own machine later asks for consent to
publish its files, and replaces that signature.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import signal
import sys
import threading
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import TypeVar

import msgspec

from quorate.cli.hosts import agent, messages
from quorate.cli.hosts.messages import Order
from quorate.cli.main import convert_os_error, ended_with, interrupted
from quorate.cli.options.global_options import OutputOptions
from quorate.cli.terminal import confirmation, foreground
from quorate.cli.terminal.publishing_notes import print_progress
from quorate.client.local.places import Place
from quorate.errors import DiskFull, QuorateError
from quorate.execute.slurm import commands
from quorate.execute.slurm.cluster import Cluster
from quorate.execute.trees.result_trees import ResultTree, select_links_to
from quorate.files.project_files import LOCK_FILE
from quorate.model.runs.workspace import path_problem

BEAT_S = 1  # the interval between touches of the heartbeat file `alive`
_Options = TypeVar("_Options")


def _read_options(fields: dict[str, object], kind: type[_Options]) -> _Options:
    return msgspec.convert(fields, kind, dec_hook=lambda _, value: Path(value))


def _run(order: Order, tree: Path, output: OutputOptions) -> int:
    from quorate.cli.jobs.bundle_making import run_steps
    from quorate.cli.options.bundle_options import HostedResultOptions
    from quorate.cli.options.job_options import JobOptions
    from quorate.publishing.project_record import ProjectRecord
    from quorate.publishing.projects.project_runs import ProjectChoices

    options = _read_options(order.options[0], JobOptions)
    wanted = _read_options(order.options[1], HostedResultOptions)
    place = _choose_place(order, tree.parent, needs_walls=False)
    if wanted.force and place.cluster:
        commands.cancel_jobs(place.cluster.name, place.cluster.options.clusters)
        shutil.rmtree(tree.parent / "spool", ignore_errors=True)
    ProjectRecord().import_own_files(order.own_files)
    try:
        choices = ProjectChoices(order.clock_ms, place=place, user_variables=order.variables)
        return run_steps(order.words, options, wanted, output, choices)
    finally:
        (tree / messages.OWN_FILES).write_bytes(ProjectRecord().export_own_files())
        (tree / messages.TREE).write_bytes(_describe_tree(wanted.saved, tree / messages.PROJECT).encode_entry())
        # The lock file is not returned. The user's machine updates its own lock file, and decides what is private.
        Path(LOCK_FILE).unlink(missing_ok=True)
        agent.HostedRun(tree.parent.name).record_results(wanted.saved)


def _describe_tree(saved: Sequence[Path], top: Path) -> ResultTree:
    """Return what the run has saved below `top` besides files."""
    places = {os.path.relpath(place, top.resolve()): place for place in saved}
    places = {path: places[path] for path in sorted(places) if not path_problem(path)}
    links = {path: os.readlink(place) for path, place in places.items() if place.is_symlink()}
    return ResultTree(
        folders=tuple(path for path, place in places.items() if place.is_dir() and not place.is_symlink()),
        links=links,
        links_to_inputs=tuple(sorted(links.keys() - select_links_to(links, places))),
        deleted=tuple(path for path, place in places.items() if not os.path.lexists(place)),
    )


def _rerun(order: Order, tree: Path, output: OutputOptions) -> int:
    from quorate.cli.options.bundle_options import InputOptions, RerunOptions
    from quorate.cli.rerun import rerun_and_print

    options = _read_options(order.options[0], RerunOptions)
    inputs = _read_options(order.options[1], InputOptions)
    # `needs_walls` means that the code is untrusted, so a cluster node must isolate it or refuse it.
    place = _choose_place(order, tree.parent, needs_walls="weak-sandbox" not in options.allow)
    keep_signature = (tree / messages.SIGNATURE).write_bytes
    code = rerun_and_print(Path(order.words[0]), options, inputs, output, keep_signature, place)
    if options.out:
        out = (tree / messages.OUT).resolve()
        saved = [one for one in out.rglob("*") if one.is_symlink() or not (one.is_dir() and os.listdir(one))]
        (tree / messages.TREE).write_bytes(_describe_tree(saved, out).encode_entry())
    agent.HostedRun(tree.parent.name).record_results(())
    return code


def _choose_place(order: Order, folder: Path, *, needs_walls: bool) -> Place:
    if order.slurm is None:
        return Place()
    progress = print_progress(is_json=order.is_json)
    return Place(Cluster(order.slurm, folder.name, folder / "spool", progress, needs_walls))


def _watch(folder: Path) -> None:
    """Touch the run's heartbeat file, and interrupt the run if it is cancelled or its directory is removed."""
    while folder.exists() and not (folder / "cancel").exists():
        with contextlib.suppress(OSError):
            os.utime(folder / "alive")
        time.sleep(BEAT_S)
    os.kill(os.getpid(), signal.SIGTERM)


@foreground.interrupt_on_termination()
def _execute(order: Order, folder: Path) -> int:
    tree = folder / "tree"
    os.chdir(tree / order.folder)
    os.environ.update(PWD=os.getcwd(), QUORATE_HOME=str(folder / "home"))
    os.environ[agent.VARIABLE] = str(folder.parent)
    for name in ("VIRTUAL_ENV", "CONDA_PREFIX", "QUORATE_AS"):  # ignore what the login shell has activated
        os.environ.pop(name, None)
    threading.Thread(target=partial(_watch, folder), daemon=True).start()
    code = (_rerun if order.is_rerun else _run)(order, tree, OutputOptions(json=order.is_json))
    if not code or order.is_rerun:  # a finished rerun cannot be resumed, whatever its outcome
        shutil.rmtree(folder / "spool", ignore_errors=True)
    sys.stdout.flush()
    return code


def main(folder: Path, lock: int) -> None:
    os.set_inheritable(lock, False)
    order = msgspec.msgpack.decode((folder / "order").read_bytes(), type=Order)
    confirmation.typed[:] = typed = list(order.typed)
    code = 70
    try:
        code = _execute(order, folder)
    except (QuorateError, OSError) as cause:
        error = cause if isinstance(cause, QuorateError) else convert_os_error(cause)
        if isinstance(error, DiskFull) or re.search("No space left|quota exceeded", error.message):
            error.fix = f"free some space on {os.uname().nodename}, or set {agent.VARIABLE} there to another disk"
        code = ended_with(error, typed)
    except KeyboardInterrupt:
        code = interrupted(typed)
    finally:
        with (folder / "exit").open("r+") as file:
            file.write(f"{code:3}")
    sys.stdout.flush()
    os.close(lock)  # release the lock now, so that the user does not wait for Python to shut down


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]))
