# Written by docs/generate_reference.py.
# fmt: off
from quorate.api.node_process import main
__all__ = ['main']
