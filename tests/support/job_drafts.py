"""Drafts a job from the options of the command line, as `quorate run` does."""

from __future__ import annotations

from collections.abc import Sequence

from quorate.cli.jobs.mode_choice import choose_job_mode
from quorate.cli.jobs.run import draft_in_mode
from quorate.cli.options.global_options import PLAIN
from quorate.cli.options.job_options import JobOptions
from quorate.cli.options.modes import Mode
from quorate.cli.options.option_checks import list_typed
from quorate.client.draft import Draft


def draft_of(options: JobOptions, words: Sequence[str] = ()) -> Draft:
    """Choose the mode, refuse what it does not honour, and return the draft."""
    mode, _ = choose_job_mode(words, options, Mode.NONE, list_typed(options))
    return draft_in_mode(mode, options, words, PLAIN)
