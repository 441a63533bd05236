"""Access control on managers: the policy, users and logins, owners, admission and audit.

    policy.py            validates and stores the policy and individual grants
    source.py            enforces the policy on this manager
    targets.py           finds the owner of the object that a request targets
    feed.py  rpc.py      send the policy to the nodes, and wait until they acknowledge it
    store.py             the per-request store: audited, and filtered by core/view.py
    admission/           checks each write of a restricted user
    audit.py             searches all nodes' audit logs
    logins/  oidc/       manage users, tokens and certificates, and logins through OIDC providers

The scheduler and the orchestrator apply scopes through `state/queries/scopes.py`.
"""
