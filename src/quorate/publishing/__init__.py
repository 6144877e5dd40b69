"""Makes bundles from runs and jobs, and reruns them. `quorate.bundle` has the format and its offline checks.

Nothing here prints. Functions return values, and report their progress through a `Progress` callback.

- `public`: `quorate.make_bundle`, `verify_bundle` and `rerun_bundle`.
- `projects/`: runs the user's own project step by step, and makes its bundle. Begin at `projects/project_runs`.
- `reruns/`: reruns the recipe of a bundle, and reports what differs.
- `private_data/`: keeps private files out of a bundle, and asks for consent to publish the others.
- `leaks/`: finds the data of withheld tables in other files.
- `recipes`: builds the recipe of every run from the options, `quorate.toml` and defaults.
- `recipe_runs`: converts between a job and a recipe.
- `needed_limits`: chooses the memory, time and storage limits that a recipe records.
- `saved_command`: reads and writes `quorate.toml`.
- `saved_permissions`: keeps an untrusted `quorate.toml` from accessing anything outside the project.
- `lock_file`: reads and writes `quorate.lock`, which has a project's results and exact packages.
- `project_view`: chooses the files that a project run can see.
- `project_record`: caches what earlier runs of the project have found.
- `packages`: gets the runtime and the packages of a recipe, and archives them.
- `carried_sources`, `licenses`: choose the source archives that a bundle includes.
- `version_changes`: reports package versions that differ from the project's.
- `open_editions`: warns if a bundle names an edition that no release has.
- `notebooks`: removes stored outputs from notebooks.
- `citation`: reads the title and the authors.
- `making`: signs and writes a bundle; also makes those of requests and of WebAssembly jobs.
- `writing`: writes the zip, for a local run or for a job that providers have voted on.
- `large_copies`: manages the directory of large files beside the zip.
- `adoption`: checks and signs a bundle that the user's own remote host has computed.
- `signing_key`, `ssh_signing`: load the author's key, and add a signature with their SSH key.
- `differences`, `bundle_diff`: compare two runs, or two bundles.
- `processors`: checks whether the processor can explain a difference.
- `progress`: defines the progress callback.
"""
