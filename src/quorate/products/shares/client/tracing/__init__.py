"""Turns a Python function into a plan. The function runs on stand-ins that record what is done to them.

From the bottom: `recorder` collects steps; `public_numbers` reads public values; `arithmetic` and `axes` are fixed
point on top of integer steps; `derived_functions` has those that are made of others; `secret` is what the user's code
sees; `tracer` runs that code.
"""
