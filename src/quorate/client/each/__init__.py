"""Runs one program once for each of many files: `quorate run --each`, apart from the projects of scripts."""
