"""The import path of release 0.2.0 for `quorate.products.clauses.client.exports`."""

from quorate.products.clauses.client.exports import verify_case

__all__ = ["verify_case"]
