"""The provider's side of the jail: it starts workers, gives them code and tasks, and ends them. Begin at `pool`."""
