"""Adapters for disk, network and keys. Only manager/wiring.py chooses among them."""
