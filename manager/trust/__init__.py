"""The swarm's image trust policy: verify and pin the image of a service when it changes.

A service keeps the results for its last images (`Service.image_checks`). So a change that keeps the
image, and a rollback to an image that was verified, need no registry. Registries are queried before
the transaction, never inside it. Nodes get the policy in their sessions, and enforce it themselves.
"""
