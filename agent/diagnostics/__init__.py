"""The node's report for `skep doctor --bundle`.

    routes.py ─► report.py ─┬► host.py      the kernel: procfs, disks, addresses, routes, nftables
                            └► settings.py  the settings, by an allow-list

Each part has its own time-out and size limit, and one that fails hides no other. Keys and the
credentials in settings never leave the node. The client removes the secrets from the other parts
(`skep.client.bundle`), since only it knows the names of the whole cluster's objects.
"""
