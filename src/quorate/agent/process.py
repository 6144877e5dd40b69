"""Starts `quorate.products.clauses.agent.process`. A running supervisor of release 0.2.0 knows it by this name."""

from quorate.products.clauses.agent.process import main

if __name__ == "__main__":
    main()
