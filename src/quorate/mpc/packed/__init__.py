"""The packed engine, which compares and rounds under uniform masks. docs/spec/packed-shares.md has the argument."""
