"""Interfaces of the node's certificate, files and local manager."""
