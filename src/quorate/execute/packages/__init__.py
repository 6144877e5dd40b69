"""The files of wheels and conda packages: where they come from, and the cache that keeps them."""
