"""Warn before a task moves away from a local volume that no claim ties it to.

core/exposure.py  selects the volumes without a home, from the inventory and the claims
core/hazards.py   describes the risks of an update or a drain

`skep status` shows these risks, and services/volumes.py puts them into a service's page.
"""
