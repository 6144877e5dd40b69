"""Lets `chance` watch the generators of `numpy.random`."""

from .chance import begin as adapt

__all__ = ["adapt"]
