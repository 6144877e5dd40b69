"""Chooses the conda-forge packages of a job: R, other versions of Python, and the programs that shell scripts call.

`project.read_conda_project` reads what a project declares. `locking.lock_conda` turns that and the job's needs into a
list of package files. `solving` satisfies pinned versions first, then the `--as-of` date, then optional packages. Only
`channel` imports rattler, the solver library, and it is loaded only if no solution is cached.
"""
