"""The node's half of cluster volumes; manager/volumes has the other half, and the invariants.

core/steps.py    decide when to mount, unmount and report
core/mounts.py   give a container its volumes
node_volumes.py  follow the node's publications, and let tasks wait for them
plugins.py       call the plugins' node services, and record each mount on disk first
containers.py    find the containers that still use a volume
"""
