"""Measures and limits the memory and processor time that programs use on this machine."""
