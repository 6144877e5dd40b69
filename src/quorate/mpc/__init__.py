"""Multi-party computation: three parties compute on secret shares that none can read alone. It performs no I/O."""
