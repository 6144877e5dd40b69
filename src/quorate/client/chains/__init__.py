"""Chains: a program that exits with a chosen code is started again with its files, each time as a *segment*."""
