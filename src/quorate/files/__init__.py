"""Helpers for local files, such as atomic replacement, private files, stored secrets, and reading users' text files."""
