"""Turns the files of a project into an `EnvironmentLock`: the exact interpreter and packages of a job.

This package does not read scripts or depend on jobs. `quorate.scripts` passes it the packages that the code needs.

    projects/   reads requirements.txt, pyproject.toml, lock files and the user's installed Pythons
    wheels/     chooses the Python of a native job, and locks its wheels with uv
    downloads   fetches a page or a file from an index
    conda/      reads environment.yml, and locks conda-forge packages with rattler
    pure/       chooses the pure Python packages that are sent with a WebAssembly job
"""
