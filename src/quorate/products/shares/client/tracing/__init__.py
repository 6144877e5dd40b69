"""Turns a Python function into a plan, by running it on placeholders that record each operation.

From the lowest layer up: `recorder` collects steps; `public_numbers` converts public values; `arithmetic` and `axes`
build fixed-point operations from integer steps; `derived_functions` composes further numpy functions; `secret` is the
array type that the user's code sees; `tracer` runs that code.
"""
