"""Share images among the nodes of a swarm.

    sharing.py          connects the parts below, for the node's wiring
    reporter.py         reports this node's images to the leader
    tracker_client.py   asks the leader for a peer, across changes of session
    keeper.py           keeps and fetches the local images that the leader orders
    pull.py             pulls a task's image; sources.py tries peers and the registry in turn
    promotion.py        tags a stored image for another stack
    client.py           fetches from one peer
    server.py           serves peers: stored images, and the pulls in progress (shared_pulls.py)
    documents.py        the manifests and the configuration of an image: export and verification
    wire.py             the messages; `agent/peers` carries them
    cleanup/            removes the images that the node no longer needs

Invariants:
- Everything from a peer is verified against the digest in the task's spec.
- A peer serves a task exactly what that task could have run on the peer.
- An image that is in no registry is stored under a tag, and never under a digest reference.
"""
