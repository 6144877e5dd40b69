"""The three functions that come with Quorate. They are a package of their own, as those of anybody else are.

`pyproject.toml` names them as entry points. Each imports its libraries in `load`, because the jail opens no file.
"""
