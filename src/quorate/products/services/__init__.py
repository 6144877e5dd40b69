"""Services: web apps and static sites that several providers replicate.

A request goes from the gateway in `api/` through `node/proxy/` to the members in `node/host/`, which run the app in
`runtime/`. `rules/` has the pure logic. Owners use `client/`, `cli/` and `dashboard.py`.
"""
