# Written by docs/generate_reference.py.
# fmt: off
from quorate.language.compiler.program import CompiledContract as Compiled, compile_contract
__all__ = ['Compiled', 'compile_contract']
