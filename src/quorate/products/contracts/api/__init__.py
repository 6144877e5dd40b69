"""The endpoints of contracts. `plugin` adds them to the API."""
