"""The cluster's event stream: object and task changes, and all nodes' container events.

    this manager's store ──log_source───┐
    node ══tunnel══► node_source────────┼──► stream: merge by time, add cursors ──► reader
    node ══tunnel══► node_source────────┘

Nothing runs and nothing is stored without a reader: the sources replay the histories that the store
and each engine keep anyway.
"""
