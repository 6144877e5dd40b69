"""Lets `unseeded_random` see the generators of a pool's workers. A pool kills them, so they never reach their end."""

from .unseeded_random import watch_workers as adapt

__all__ = ["adapt"]
