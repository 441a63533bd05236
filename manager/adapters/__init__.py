"""Adapters for disk, network and key storage. Only manager/wiring.py selects them."""
