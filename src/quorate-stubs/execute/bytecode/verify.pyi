# Written by docs/generate_reference.py.
# fmt: off
from quorate.language.verify import load
__all__ = ['load']
