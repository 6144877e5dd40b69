"""The import path of release 0.1.0 for `quorate.language.compiler.program`."""

from quorate.language.compiler.program import CompiledContract as Compiled
from quorate.language.compiler.program import compile_contract

__all__ = ["Compiled", "compile_contract"]
