"""Plain TCP, which both admission and the transport use: `https_proxy` connects, and `socket_relay` copies bytes.

`unsent_bytes` keeps a send buffer small. `foreign_threads` waits at exit for the threads of Rust's network clients.
"""
