"""Import paths of release 0.2.0."""
