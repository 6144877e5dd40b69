"""The import path of release 0.1.0 for `quorate.execute.contracts.replica`."""

from quorate.execute.contracts.replica import Refused, Replica, account

__all__ = ["Refused", "Replica", "account"]
