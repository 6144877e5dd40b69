"""Plans: their checker, their cost, and their plain evaluation. Only `arrays` and `reference` need numpy."""
