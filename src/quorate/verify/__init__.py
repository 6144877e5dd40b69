"""Verification of results: commit and reveal (`claims`), votes (`verdicts`), proof `methods/`, and `stark/`."""
