"""What the command line and the dashboard say in the same words."""
