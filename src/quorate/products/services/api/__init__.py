"""The endpoints of services, and the gateway through which browsers reach them. `plugin` adds both to the API."""
