"""Chooses the packages of conda-forge for a job: R, other versions of Python, and the programs of shell scripts.

`project.read_conda_project` finds what a project declares, and `locking.lock_conda` turns that and the needs of a job
into a list of files. `solving` grants the pins, then a date, then what is optional. Only `channel` imports rattler, and
it is loaded only when no earlier answer is stored.
"""
