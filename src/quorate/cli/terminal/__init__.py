"""Input and output of every command: printing, questions, progress, standard input and Ctrl-C."""
