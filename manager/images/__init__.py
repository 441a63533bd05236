"""The images of the cluster: which node has which image, and from whom a node fetches it.

    tracker.py          answers the nodes' calls, which arrive through rpc.py
    core/inventory.py   the images that the nodes have reported
    core/sources.py     chooses the peer for each blob, so that downloads form chains
    core/grants.py      decides whether a node may fetch an image
    cleanup/            says which images are needed; lists and prunes those of all nodes

Local images, which are in no registry, are kept on two nodes:

    needed_loop.py      follows the images that services and their ways back need (core/needed.py)
    copy_loop.py        plans each image (core/observe.py, core/copies.py), and stores the result
    orders.py           streams each node's share of the plans (core/copy_table.py)
    core/recall.py      resolves the names of needed images whose nodes are down or gone
    core/findings.py    reports missing copies in `skep status`
    warnings.py         warns about a new spec's image (core/warnings.py)

Invariants:
- Blobs never pass through a manager. The leader only names a peer, and signs a ticket for it.
- Reports and downloads are in the leader's memory. Each node reports again in each session.
- A node keeps its copy until two others have one. Only a few holders of each needed local image
  are replicated, so most reports cause no write.
- Nodes ask each other only for digests. A tag is resolved once, when a spec is written.
"""
