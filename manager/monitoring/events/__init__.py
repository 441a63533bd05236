"""The cluster's event stream: object and task changes, and all nodes' container events.

    this manager's store ──log_source───┐
    node ══tunnel══► node_source────────┼──► stream: merge by time, add cursors ──► reader
    node ══tunnel══► node_source────────┘

The stream costs nothing until a client reads it: the sources replay the event histories that the
store and each engine already keep.
"""
