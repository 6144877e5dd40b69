"""Gives matplotlib the project's styles."""

from .matplotlib_files import load_styles as adapt

__all__ = ["adapt"]
