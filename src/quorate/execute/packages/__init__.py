"""Downloads and caches the files of wheels and conda packages."""
