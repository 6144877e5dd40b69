"""How a network is founded, governed and upgraded, and how machines join and leave it."""
