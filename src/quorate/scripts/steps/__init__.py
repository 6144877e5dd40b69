"""Drafts a job from its steps: Python programs, R scripts, R Markdown, shell scripts and `make`.

job_step         what kind of step a program is, and its own sources
plain_commands   the step of a command that names no script
named_files      the files, folders and programs that the text of a step names
step_files       which files the steps need, and the user's consent to send them
locking          the interpreters and the packages of a native job
package_request  what decides on them, for a project's lock

`client/drafting/native_packing.py` builds the program and the settings of a native job.
"""
