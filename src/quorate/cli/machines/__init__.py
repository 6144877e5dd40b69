"""The commands that set up and operate a network of several machines. `command_groups` registers most of them."""
