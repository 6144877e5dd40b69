"""The `quorate` command line. Each command is in the file of the same name, or in the directory of its group.

A command goes through `start` (or `warm/`), `main` and `command_tree`. `products` lists what products add via `hooks`.
`terminal/` prints output and prompts the user, and `options/` parses shared options. `jobs/` has `run` and related
commands. `hosts/` runs them on a server or a cluster, to which `ssh/` connects.
"""
