"""Market commands (channels, disputes, functions, reservations), and the support for `quorate run --buy`."""
