"""Runs the recipe of a bundle again, and reports what differs. Begin at `rerunning`."""
