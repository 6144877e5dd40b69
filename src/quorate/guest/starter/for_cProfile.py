"""A profile consists of durations. See `durations`."""
# ruff: noqa: N999

from typing import Any

from . import part


def adapt(module: Any) -> None:
    create_stats = module.Profile.create_stats

    def create_noted_stats(self: Any) -> None:
        if not part("durations").has_real_clock():
            part("durations").note_duration(0)
        create_stats(self)

    module.Profile.create_stats = create_noted_stats
