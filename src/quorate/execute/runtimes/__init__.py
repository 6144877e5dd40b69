"""Lists the published runtimes, installs them, and runs scripts in them inside a worker."""
