"""Tell the nodes which of their images are needed, and list and prune the images of all nodes.

judge.py          answers a node that wants to remove images
routes.py         `skep image ls` and `skep image prune`
core/needs.py     matches a node's image against the services and their ways back
core/leases.py    keeps a removal apart from a client that is about to pin the image
core/listing.py   merges the nodes' images into one list
"""
