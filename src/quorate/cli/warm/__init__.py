"""Speeds up the CLI with a "warm" process that preloads the code and forks per command (docs/internals/clients.md).

    front        the process that the user started, which passes its command on and waits
    fingerprint  the properties that must match between the front and the warm process
    messages     the protocol between a front and a fork
    launch       starts a warm process if there is none
    process      the warm process, which loads the code, listens, forks, and exits when idle
    preload      the code to load in advance
    spare        creates the next fork before its command arrives
    fork         the fork that runs one command
    workers      keeps the workers of `run --here` alive between commands

Every command imports the first three. They use `_socket` and `_signal` and avoid `typing` and `pathlib`, because the
usual modules would double the front's start-up time.
"""
