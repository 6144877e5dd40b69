# Written by docs/generate_reference.py.
# fmt: off
from quorate.language.reference import run
__all__ = ['run']
