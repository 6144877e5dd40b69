"""A node's HTTP API, and the process that serves it (`node_process`).

`endpoints/` declares the endpoints, `products` lists them, and `handlers` builds the objects that implement them. A
request passes through `uvicorn_server`, `routes` and `Endpoint.call`. `description` feeds OpenAPI, /docs and GraphQL.
"""
