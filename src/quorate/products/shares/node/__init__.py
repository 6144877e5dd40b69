"""The provider's side of jobs on secret shares. `engine` has the plugin, and `session` talks to the other members."""
