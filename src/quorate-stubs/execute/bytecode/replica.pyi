# Written by docs/generate_reference.py.
# fmt: off
from quorate.execute.contracts.replica import Refused, Replica, account
__all__ = ['Refused', 'Replica', 'account']
