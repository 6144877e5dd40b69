"""Lets `unseeded_random` watch the generators of `random`."""

from .unseeded_random import begin as adapt

__all__ = ["adapt"]
