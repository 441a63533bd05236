"""The client's side of `skep cluster tls`.

settings.py     changes the swarm's labels, and waits for the nodes
summary.py      the nodes' states, and how to log in
first_admin.py  creates an administrator, and a policy if the cluster has none
"""
