"""Runs the sandboxes of the user's own run as Slurm jobs.

`cluster` has the terms of one run. `engine` submits tasks and waits for them, `commands` calls Slurm's
programs, and `worker` runs one task on a compute node. They exchange files in a directory that all nodes share.
"""
