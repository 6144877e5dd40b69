"""`snakemake --executor quorate` runs each job of a workflow as a container job, with a vote on its outputs.

Snakemake finds this package by its name. The package uses only Quorate's public Python calls.
"""

from snakemake_interface_executor_plugins.settings import CommonSettings

from snakemake_executor_plugin_quorate.executor import Executor
from snakemake_executor_plugin_quorate.settings import ExecutorSettings

__all__ = ["Executor", "ExecutorSettings", "common_settings"]

# The executor saves every result on this machine, so to Snakemake it looks like a cluster with a shared file system.
common_settings = CommonSettings(non_local_exec=True, implies_no_shared_fs=False, job_deploy_sources=False)
