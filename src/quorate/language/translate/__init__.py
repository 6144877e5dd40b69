"""Translates contract bytecode to WebAssembly, to speed up long runs. Every run has the same outcome and cycles as in
the reference interpreter. `docs/internals/translation.md` explains how."""
