"""Warn before a task is moved to another node and leaves an unclaimed local volume behind.

core/exposure.py      finds volumes not pinned to a node, using the volume inventory and the claims
core/hazards.py       describes the risks of an update or a drain
core/absent_nodes.py  holds a task back while such a volume's node serves without its daemon

`skep status` shows these risks, and services/volumes.py adds them to a service's page.
"""
