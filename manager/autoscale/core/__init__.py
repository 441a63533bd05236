"""Autoscaling logic, without I/O.

    the labels' policy ───┐
    resources.py ─────────┤ one Reading        autoscaler.py              count.py
    request_rates.py ─────┼ for each metric ─► tolerance, windows, ─────► stores the count,
    a Prometheus query ───┘                    limits and fallback        and keeps it in updates

Every metric has a total load and a per-task target, so the extra tasks of an update do not
change the result.
"""
