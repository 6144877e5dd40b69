"""Makes bundles from runs and jobs, and runs them again. `quorate.bundle` has the format and its offline checks.

Nothing here prints. Functions return values, and tell a `Progress` what happens meanwhile.

public.py          `quorate.make_bundle`, `verify_bundle` and `rerun_bundle`
making.py          from a script to a bundle: fix the recipe, run, confirm, sign. Begin here
rerunning.py       from a bundle to a comparison; `rerun_inputs` and `checkouts` supply the reader's own files
writing.py         writes the zip, also for a job that providers have voted on
recipe_runs.py     translates between a job and a recipe
withholding.py     keeps files and secrets out of a bundle
large_copies.py    the directory of large files beside the zip
needed_limits.py   the memory, time and space that a recipe records
packages.py        gets the runtime and packages of a recipe, and archives them
differences.py     says where two runs differ
signing_key.py     the author's key
"""
