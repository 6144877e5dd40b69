"""Reads what a project declares about its Python and its packages, for native jobs and for WebAssembly.

The packages `wheels` and `pure` then choose the files. No code of a package runs on this machine.

    project_files      all files of a project that count, and those that do not
    project            what pyproject.toml, requirements.txt and a Pipfile declare
    inline_metadata    what a script declares in its `# /// script` block
    poetry_syntax      Poetry's versions and conditions in the standard form
    lock_files         the versions, origins and hashes in a lock file
    own_package        how the project builds its own package
    python_requests    the versions of Python that a project asks for
    local_pythons      where the user's Pythons keep their packages
    public_packages    the packages and indexes that the user has declared public
    uv_settings        pip's settings as options and variables of uv
    known_packages     well-known packages by their imports, and what they import only when it is used

A small script must not wait for `packaging` or `resolvelib`, so they are imported only when they are needed.
"""
