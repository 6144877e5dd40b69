"""Checks a Python script, and packs it with the modules that it imports. Start reading at `script.py`."""
