"""Skep's Debian package: its sources, and its installation on a machine."""
