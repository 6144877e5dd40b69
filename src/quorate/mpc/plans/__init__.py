"""Checks, prices and evaluates plans, the programs that run on shares. Only `arrays` and `reference` need numpy."""
