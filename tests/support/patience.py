"""How long a test waits for a command that works for seconds."""

HUNG_S = 600
"""After this a command counts as hung. Beside tests that start whole networks, it may get a tenth of a core."""
