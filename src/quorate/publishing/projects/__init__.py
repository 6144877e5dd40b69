"""Runs the user's own project, and makes its bundle. Begin at `project_runs` and `project_bundles`."""
