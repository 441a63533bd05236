"""The node side of cluster volumes; see manager/volumes for the manager side and invariants.

A publication is a CSI volume that the managers have published (attached) to this node.

core/steps.py    decide when to mount, unmount and report
core/mounts.py   add the published volumes to a container
node_volumes.py  reconcile the node's publications, and let tasks wait for them
plugins.py       call the plugins' node services, and record each mount on disk first

"""
