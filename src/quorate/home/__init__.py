"""The files of the home directory, QUORATE_HOME, which nodes, clients and commands all read."""
