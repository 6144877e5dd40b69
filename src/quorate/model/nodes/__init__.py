"""The addresses, profiles and problems of nodes, and the copies that they keep for each other."""
