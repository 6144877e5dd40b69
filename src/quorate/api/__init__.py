"""The HTTP API of a node, and the process that serves it.

`endpoints/` declares what a node can be asked, `products` lists all of it, and `handlers` builds what does the work.
A request passes `uvicorn_server`, `routes` and `Endpoint.call`. `openapi`, `docs_page` and `graphql/` are made from
`description`. `node_process` starts a node with its API.
"""
