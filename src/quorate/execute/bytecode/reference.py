"""The import path of release 0.1.0 for `quorate.language.reference`."""

from quorate.language.reference import run

__all__ = ["run"]
