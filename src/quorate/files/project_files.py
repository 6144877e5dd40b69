"""The names of the files that Quorate keeps in a project. This module imports nothing, so it loads at once."""

SAVED_COMMAND_FILE = "quorate.toml"
"""This file holds the command that `quorate run` runs when no program is given."""
LOCK_FILE = "quorate.lock"
"""This file records the project's results and packages."""
