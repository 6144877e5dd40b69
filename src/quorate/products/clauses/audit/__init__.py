"""The log of an agent, and what outsiders check with it: tiles, signed notes, the index, exports."""
