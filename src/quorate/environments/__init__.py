"""Turns the files of a project into an `EnvironmentLock`: the exact interpreter and packages of a job.

This package reads no script and knows no job. `quorate.scripts` tells it which packages the code needs.

projects/   reads requirements.txt, pyproject.toml, lock files and the user's own Pythons
wheels/     chooses the Python of a native job, and lets uv lock its wheels
downloads   fetches a page or a file from an index
conda/      reads environment.yml, and lets rattler lock packages of conda-forge
pure/       chooses the pure Python packages that travel with a job in WebAssembly
"""
