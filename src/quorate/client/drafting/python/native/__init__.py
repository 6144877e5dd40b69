"""Locks the wheels of a native script. No code of a package runs on this machine, and nothing is built.

packing            the way in: checks the script, and makes its program
declared_packages  what the script's block, or else its project, asks for
lock_files         the versions and hashes of a lock file
imported_packages  from imports to packages; what travels as files instead
locking            from packages to wheels
uv                 asks uv, and keeps its answers
"""
