"""The endpoints of notes and tickets. `plugin` adds them to the API."""
