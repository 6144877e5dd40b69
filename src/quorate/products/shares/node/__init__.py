"""The provider's side of jobs on secret shares: its plugin and `engine`, each `session`, and their memory."""
