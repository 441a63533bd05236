"""Fold, encode and compare the steps of the history, without I/O."""
