"""The names of the files that Quorate keeps in a project. This module imports nothing, so it loads at once."""

SAVED_COMMAND_FILE = "quorate.toml"
"""Its command is what `run` runs without a program."""
LOCK_FILE = "quorate.lock"
"""It names the project's results and packages."""
