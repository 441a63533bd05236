"""Admission: authorize a restricted user's writes by checking the result of each transaction.

    changes.py             the entry point: pass each changed object to the rule for its kind
    core/review.py         the transaction under review, and the user's rights
    core/owners.py         choose, keep and store owners; the names of new objects
    core/services.py       the rule for services and one-off tasks
    core/fields.py         ... the entitlements of their fields and labels
    core/references.py     ... their secrets, configs, networks and other services
    core/names.py          ... their DNS names on shared networks, and the names of their volumes
    core/hidden_values.py  ... the values that an operator sends back as `(hidden)`
    core/secrets_and_configs.py  the rule for these two kinds
    core/networks.py       the rule for networks
    core/limits.py         a scope's host names, ports and Vault paths
    core/quota.py          a scope's quota usage
    core/violations.py     the services that a policy leaves outside their scope's limits
    core/impact.py         how a new policy restricts existing services and secrets

Invariants:
- A change is refused if no rule covers its object kind, field or Skep label.
- A user who changes a service needs every entitlement that it holds, before and after the change.
- Scaling down and aborting a rollout need no entitlement, and no room in the quota.
"""
