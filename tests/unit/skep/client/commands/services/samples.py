"""A daemon's answers about tasks and nodes."""

from __future__ import annotations


def task(name: str, slot: int, state: str = "running", desired: str = "running", error: str = ""):
    status = {"State": state, "Err": error}
    return {"ID": name, "Slot": slot, "NodeID": "n", "DesiredState": desired, "Status": status}


def tasks(*items):
    return 200, items


def nodes(state: str):
    return 200, [{"ID": "n", "Status": {"State": state}, "Description": {"Hostname": "node1"}}]
