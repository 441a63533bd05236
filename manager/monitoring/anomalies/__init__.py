"""Judge each HTTP service's traffic against its own past: `error-rate` and `slow-responses`.

    TrafficStore ─► loop.py ─► core/judge.py ─► core/messages.py ─► TrafficVerdicts
                               │ baselines.py   what is normal
                               │ detector.py    whether requests are worse, and for long enough
                               │ bursts.py      how long the service's usual bursts last

Invariants:
- A judge never learns from the requests of an ongoing problem.
- A judge lives for one term. It starts from the day of history that every manager keeps.
- The loop visits only services with new requests, or with a problem that may begin or end.

Decision 0092 explains the statistics.
"""
