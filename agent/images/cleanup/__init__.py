"""Remove the automatic images that the node no longer needs.

    collector.py     decides when to remove: the loop, a full disk, a prune
    remover.py       asks the leader, and removes images
    inventory.py     describes the stored images, and finds the candidates for removal
    core/policy.py   the thresholds of free space, and the space that a removal frees

Invariants:
- Nothing is removed without a fresh answer of the leader.
- An image that a user has stored is never removed; it can only lose its retention tag.
- An image that has been used since the leader was asked stays.
"""
