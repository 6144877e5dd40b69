# Written by docs/generate_reference.py.
# fmt: off
from quorate.products.clauses.client.exports import verify_case
__all__ = ['verify_case']
