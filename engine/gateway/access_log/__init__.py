"""The node's access log: one record for each request that the HTTP gateway has finished.

    HAProxy's ring ─► collector.py ─► core/sampling.py ─► core/records.py ─► writer.py ─► files
    GET /skep/gateway/logs ◄─ reader.py ◄───────────────────────────────────────────────────┘

HAProxy never waits for this package. Each loss, by sampling, a full ring or a full disk, leaves a
record that says how many requests are missing.
"""
