"""The images of the cluster: which node has which image, and from whom a node fetches it.

    tracker.py          answers the nodes' calls, which arrive through rpc.py
    core/inventory.py   the images that the nodes have reported
    core/sources.py     chooses the peer for each blob, so that downloads form chains
    core/grants.py      decides whether a node may fetch an image
    cleanup/            says which images are needed; lists and prunes those of all nodes

Invariants:
- Blobs never pass through a manager. The leader only names a peer, and signs a ticket for it.
- Reports and downloads are in the leader's memory. Each node reports again in each session.
- Nodes ask each other only for digests. A tag is resolved once, when a spec is written.
"""
