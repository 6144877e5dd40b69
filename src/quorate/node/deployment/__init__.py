"""A deployment is one QUORATE_HOME: the processes that one machine has in a network, and their supervisor."""
