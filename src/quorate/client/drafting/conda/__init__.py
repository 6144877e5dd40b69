"""Chooses and locks the conda packages of a job: its own Python, R, and other programs."""
