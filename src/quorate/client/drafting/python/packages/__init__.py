"""Chooses the pure Python packages that travel with a script. No code of a package runs on this machine.

    choice.py       the way in: decides what a script needs
    gathering.py    collects the packages of one job from the sources below
    importer.py     the script that they are for
    block.py        what the script declares in its `# /// script` block
    project.py      what pyproject.toml, requirements.txt and a lock file declare
    environments.py where the user's Pythons keep their packages
    installed.py    packages from there
    wheels.py       packages from pip's index, and their cache
    resolution.py   the versions that fit each other and a runtime
    known.py        well-known packages by their imports, and what they import only when it is used
    package.py      what all of these know of one package

A small script must not wait for `packaging` or `resolvelib`. So `choice`, `project` and `environments` import the
others only when they need them.
"""
