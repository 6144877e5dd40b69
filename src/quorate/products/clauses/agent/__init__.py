"""The agent: a process beside the node that holds its owner's keys, and runs the cases of signed clauses."""
