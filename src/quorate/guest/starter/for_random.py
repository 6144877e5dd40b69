"""Lets `chance` watch the generators of `random`."""

from .chance import begin as adapt

__all__ = ["adapt"]
