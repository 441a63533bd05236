"""Interfaces of the kernel's links, firewall and tracked flows."""
