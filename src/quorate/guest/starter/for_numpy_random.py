"""Lets `unseeded_random` watch the generators of `numpy.random`."""

from .unseeded_random import begin as adapt

__all__ = ["adapt"]
