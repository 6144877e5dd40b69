"""Makes bundles from runs and jobs, and runs them again. `quorate.bundle` has the format and its offline checks.

Nothing here prints. Functions return values, and tell a `Progress` what happens meanwhile.

public.py          `quorate.make_bundle`, `verify_bundle` and `rerun_bundle`
recipes.py         makes the recipe of every run, from typed options, `quorate.toml` and defaults
project_runs.py    runs the user's own project, observes each step, and skips unchanged ones. Begin here
project_view.py    the files that such a run sees
step_results.py    what the result of a step depends on
project_record.py  what earlier runs have found, in the user's cache
project_results.py saves the results, and reports on old ones; `author_results` compares them with the author's own
project_jobs.py    turns such a run into one job for providers
project_lock.py    what every copy of the project knows; `lock_file` has the format of `quorate.lock`
project_packages.py the exact packages in that file
project_bundles.py from such a run to a bundle of the files that it read
confirmation.py    runs each step again as a reader will; `probes` tells its data from old results
bundle_contents.py divides the files into public and private ones, and names them
version_changes.py what readers are told of versions that are not the project's
disclosure.py      asks for consent; `notebooks` removes stored outputs
decisions.py       what the author withholds from all bundles; `saved_command` reads and writes `quorate.toml`
saved_permissions.py keeps a stranger's `quorate.toml` from reaching beyond the project
derived_outputs.py finds the outputs that derive from withheld files, and asks about them
making.py          signs and writes; also makes the bundles of requests and of WebAssembly, which observe nothing
rerunning.py       from a bundle to a comparison; `rerun_inputs` and `checkouts` supply the reader's own files
writing.py         writes the zip, also for a job that providers have voted on
recipe_runs.py     translates between a job and a recipe; `open_editions` warns if no release can rerun it
withholding.py     keeps files and secrets out of a bundle; `leaks/` finds their data in other files
large_copies.py    the directory of large files beside the zip
needed_limits.py   the memory, time and space that a recipe records
packages.py        gets the runtime and packages of a recipe, and archives them; `first_use` does it as a pipeline
differences.py     says where two runs differ; `bundle_diff` compares two bundles
rerun_report.py    the page about a rerun; `seed_effect` says what another seed has shown
citation.py        title and authors
adoption.py        signs what the user's own host has computed; `host_checks` finds files that the host has missed
array_checks.py    checks the results of an array
processors.py      tells whether the processor can explain a difference
progress.py        the callback that reports progress
signing_key.py     the author's key; `ssh_signing` adds their SSH key
"""
