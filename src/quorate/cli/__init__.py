"""The command line, `quorate`. A command has the file of its name, or lies in the folder of its group.

A command passes `start` (or `warm/`), `main` and `command_tree`. `products` lists what products add through `hooks`.
A job passes `run`, `job_options`, `job_draft`, `quote`, `progress` and `result_output`. `render` prints.
"""
