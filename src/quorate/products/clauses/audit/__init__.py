"""An agent's audit log, and the tools with which outsiders verify it: tiles, signed notes, the index and exports."""
