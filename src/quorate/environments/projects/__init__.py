"""Reads what a project declares, for both lanes, and chooses the pure Python packages that travel with a script in
WebAssembly. The package `native` locks those of native jobs. No code of a package runs on this machine.

    choice           the way in: decides what a script needs
    collector        collects the packages of one job from the sources below
    importing_script the script that they are for
    inline_metadata  what the script declares in its `# /// script` block
    project          what pyproject.toml, requirements.txt and a Pipfile declare
    poetry_syntax    Poetry's versions and conditions in the standard form
    lock_files       the versions, origins and hashes in a lock file
    python_requests  the versions of Python that a project asks for
    project_files    all files of a project that count, and those that do not
    pin_checks       whether a runtime in WebAssembly honours them
    environments     where the user's Pythons keep their packages
    installed        packages from there
    wheels           packages from pip's index, and their cache
    sdists           those of them that have only a source archive
    uv_settings      pip's settings as options and variables of uv
    resolution       the versions that fit each other and a runtime
    known            well-known packages by their imports, and what they import only when it is used
    package          what all of these know of one package

A small script must not wait for `packaging` or `resolvelib`. So `choice`, `project` and `environments` import the
others only when they need them.
"""
