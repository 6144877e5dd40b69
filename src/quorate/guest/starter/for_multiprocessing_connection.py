"""Lets `chance` look at the generators of a pool's workers. A pool kills them, so they never reach their end."""

from .chance import watch_workers as adapt

__all__ = ["adapt"]
