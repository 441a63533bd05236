"""Allocate ports, networks and addresses, which services and tasks need before they run."""
