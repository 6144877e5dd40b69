"""Drafts a job from its steps: Python programs, R scripts, R Markdown, shell scripts and `make`.

job_step         finds a program's kind of step, and reads its sources
plain_commands   builds the step for a command that names no script
named_files      finds the files that the text of a step names
step_files       finds the files that the steps need, and asks for consent to send them
locking          chooses the interpreters and locks the packages of a native job
package_request  records the inputs that determine those packages, for a project's lock

`client/drafting/native_packing.py` builds the program and the settings of a native job.
"""
