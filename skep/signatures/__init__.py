"""Verification of image signatures, shared by managers and nodes."""
