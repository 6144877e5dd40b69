"""Plain TCP, which both admission and the transport use: `https_proxy` connects, and `socket_relay` copies bytes."""
