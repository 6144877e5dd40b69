"""What must not reach the user's terminal from a program or a provider."""

from __future__ import annotations

CONTROLS = r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]"
"""A pattern for the characters that give orders to a terminal: all control characters but tab and the ends of lines."""
