"""An entry of release 0.2.0."""
