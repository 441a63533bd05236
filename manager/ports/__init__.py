"""Protocols for the manager's dependencies: disk, network, keys and consensus."""
