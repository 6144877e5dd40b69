"""Locks the wheels of a native script. No code of a package runs on this machine, and nothing is built.

packing.py      the way in: checks the script, and makes its program
declared.py     what the script's block, or else its project, asks for
lock_files.py   the versions and hashes of a lock file
wanted.py       from imports to packages; what travels as files instead
locking.py      from packages to wheels
uv.py           asks uv, and keeps its answers
"""
