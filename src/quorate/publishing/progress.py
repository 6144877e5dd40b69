"""Defines the callback through which publishing reports its progress."""

from collections.abc import Callable
from typing import TypeAlias

Progress: TypeAlias = Callable[[str, str], None]
"""Takes a label, such as `note` or `again`, and one line for the user. It must always show an `ImportantNote`."""
