"""The provider's pool of jailed workers: starts them, sends them code and tasks, and stops them. Start at `pool`."""
