# Written by docs/generate_reference.py.
# fmt: off
from quorate.language.host import Call, Context
__all__ = ['Call', 'Context']
