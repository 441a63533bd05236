"""Access control in managers: the policy, users and logins, owners, admission and audit.

    policy.py            validates and stores the policy, and single grants
    source.py            enforces it on this manager; targets.py finds a target's owner
    feed.py  rpc.py      send it to the nodes, and wait for their confirmation
    store.py             the per-request store: audited, and filtered by core/view.py
    admission/           checks each write of a restricted user
    audit.py             searches all nodes' audit logs
    logins/  oidc/       users, tokens and certificates; logins through providers

The scheduler and the orchestrator apply scopes through `state/queries/scopes.py`.
"""
