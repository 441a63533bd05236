"""Interfaces (Protocols) of the manager's dependencies: disk, network, keys and consensus."""
