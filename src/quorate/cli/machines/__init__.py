"""The commands of a network that spans machines. `groups` lists them; each subject has a file."""
