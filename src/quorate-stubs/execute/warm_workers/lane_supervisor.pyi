# Written by docs/generate_reference.py.
# fmt: off
from quorate.execute.warm_workers.template_supervisor import main
__all__ = ['main']
