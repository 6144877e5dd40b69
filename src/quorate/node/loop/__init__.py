"""The parts of a node's event loop: its turns, timers, outgoing messages, stored rows and error log."""
