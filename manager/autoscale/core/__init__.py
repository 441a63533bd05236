"""Autoscaling logic, without I/O.

    policy from labels ───┐
    resources.py ─────────┤ one Reading        autoscaler.py              count.py
    request_rates.py ─────┼ for each metric ─► tolerance, windows, ─────► stores the count,
    a Prometheus query ───┘                    limits and fallback        keeps it across updates

Every metric has a total load and a per-task target, so the extra tasks that run during a rolling
update do not change the result.
"""
