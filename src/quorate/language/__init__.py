"""The bytecode machine for contracts (MHR-Byte or NXS-Byte): binary format, verifier and reference interpreter.

`docs/spec/bytecode.md` describes it. If that page and this code differ, the code is authoritative.
"""
