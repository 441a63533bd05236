"""The cluster's event stream: changes of objects and tasks, and the containers of all nodes.

    this manager's store ──log_source───┐
    node ══tunnel══► node_source────────┼──► stream: merge by time, add cursors ──► reader
    node ══tunnel══► node_source────────┘

Nothing runs and nothing is stored without a reader: the sources replay the histories that the store
and each engine keep anyway.
"""
