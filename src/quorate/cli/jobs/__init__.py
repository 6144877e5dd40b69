"""The commands that run a job and fetch its result.

A job passes `run`, `mode_choice`, `job_draft`, `submission`, `progress` and `result_output`. `run_here` runs it on this
machine instead, and `bundle_making` prints what `quorate.publishing` makes of that run.
`project_run` adds the options of `quorate.toml`. `compute` has the commands for existing jobs.
"""
