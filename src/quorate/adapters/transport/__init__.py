"""Messages between nodes. `zenoh` implements `quorate.ports.Transport` with Zenoh peers over mutual TLS, and
`mesh_settings` says who may do what on them.

`limits` and `handler_queue` hold what every transport needs. Importing this package imports no transport.
"""
