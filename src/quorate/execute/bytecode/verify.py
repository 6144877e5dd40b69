"""The import path of release 0.1.0 for `quorate.language.verify`."""

from quorate.language.verify import load

__all__ = ["load"]
