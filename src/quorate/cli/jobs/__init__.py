"""The commands that run a job and fetch its result.

A job goes through `run`, `mode_choice`, `job_draft`, `submission`, `progress` and `result_output`. `run_here` runs it
locally instead, and `bundle_making` turns a local run into a bundle with `quorate.publishing`. `project_run` adds the
options of `quorate.toml`. `compute` has the commands for existing jobs.
"""
