"""The import path of release 0.1.0 for `quorate.language.host`."""

from quorate.language.host import Call, Context

__all__ = ["Call", "Context"]
