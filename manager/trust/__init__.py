"""The swarm's image trust policy: verify and pin the image of a service when it changes.

Each service stores the verification results for its most recent images (`Service.image_checks`).
An update that leaves the image unchanged, or a rollback to a verified image, therefore does not
contact the registry. Registries are queried before the transaction, never inside it. Nodes receive
the policy over their sessions, and enforce it themselves.
"""
