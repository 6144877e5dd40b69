"""Defines the characters that must not reach the user's terminal from a program or a provider."""

from __future__ import annotations

CONTROLS = r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]"
"""Matches all control characters except tab, line feed and carriage return."""
