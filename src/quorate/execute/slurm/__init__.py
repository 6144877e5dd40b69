"""Runs the sandboxes of the local user's own run as Slurm jobs.

`cluster` holds the settings of one run. `engine` submits tasks and waits for them, `commands` calls Slurm's programs,
and `worker` runs one task on a compute node. They exchange files in a directory that all nodes share.
"""
