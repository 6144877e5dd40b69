"""`snakemake --executor quorate` runs each job of a workflow as a container job, with a vote on its outputs.

Every Snakemake from version 8 on finds this package by its name, and imports it even for a local run. So this module
and its imports use only Snakemake's interface for plugins, and the rest is loaded when the executor is chosen.
"""

from __future__ import annotations

import importlib
from dataclasses import dataclass
from typing import Any

from snakemake_interface_executor_plugins.executors.base import AbstractExecutor
from snakemake_interface_executor_plugins.settings import CommonSettings

# The module `environment` must see the variables before the Snakefile changes them.
from snakemake_executor_plugin_quorate import environment, settings  # noqa: F401

__all__ = ["Executor", "ExecutorSettings", "common_settings"]

NEEDED_VERSION = "9.27"

# The executor saves every result on this machine, so to Snakemake it looks like a cluster with a shared file system.
common_settings = CommonSettings(non_local_exec=True, implies_no_shared_fs=False, job_deploy_sources=False)


def _import_module(name: str) -> Any:
    """Import a module of this package that needs Snakemake's internals. Exit if those are missing."""
    try:
        return importlib.import_module(f"{__name__}.{name}")
    except ImportError as error:
        if (error.name or "").partition(".")[0] != "snakemake":
            raise
        found = importlib.import_module("snakemake").__version__
        cause = f"--executor quorate needs Snakemake {NEEDED_VERSION}, but this is {found}"
        # Snakemake would print a traceback below any other exception.
        raise SystemExit(f"{cause}; fix: run pip install 'snakemake=={NEEDED_VERSION}.*'") from None


@dataclass
class ExecutorSettings(settings.ExecutorSettings):
    """The plugin's options. Snakemake creates them only if this executor is chosen, and before it plans any job."""

    def __post_init__(self) -> None:
        _import_module("images").watch_images()


class Executor(AbstractExecutor):
    """Stands for the class of the module `executor`, and creates an instance of that."""

    def __new__(cls, workflow: Any, logger: Any) -> Any:
        return _import_module("executor").Executor(workflow, logger)
