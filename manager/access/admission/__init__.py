"""Admission: authorize a restricted user's writes by checking the result of each transaction.

    changes.py             the entry point: pass each changed object to the rule for its kind
    core/review.py         the transaction under review, and the user's rights
    core/owners.py         assign and preserve owners; check the names of new objects
    core/services.py       the rule for services and one-off tasks
    core/fields.py         the entitlements that a service's fields and labels require
    core/references.py     a service's references to secrets, configs, networks and other services
    core/names.py          a service's DNS names on shared networks, and its volume names
    core/hidden_values.py  restore the redacted values that a client submits as `(hidden)`
    core/secrets_and_configs.py  the rule for secrets and configs
    core/networks.py       the rule for networks
    core/limits.py         a scope's host names, ports and Vault paths
    core/quota.py          a scope's quota usage
    core/violations.py     the services that violate their scope's limits
    core/impact.py         how a new policy restricts existing services and secrets

Invariants:
- A change is refused if no rule covers its object kind, field or Skep label.
- A user who changes a service needs every entitlement that its old and new specs require.
- Scaling down and aborting a rollout need no entitlement, and work even over quota.
"""
