"""How long a computing test waits for a command that works for seconds."""

HUNG_S = 600
"""After this a command counts as hung. Beside the tests with processes, a computing test may get a tenth of a core."""
