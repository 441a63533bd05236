"""Alerts: notify a webhook once when a problem of `skep status` begins, and once when it ends.

    findings ─► core/tracker.py ─► core/queue.py ─► core/outbox.py ─► rollouts/notifications
                waits until a      stores alerts,   renders a         sends it, with retries
                problem is steady  limits the rate  request
                                        ▲
                                   core/webhooks.py chooses each problem's webhook

Invariants:
- Open alerts and undelivered notifications are stored, so a new leader neither repeats nor loses
  one. Only the tracker's waiting times start again.
- An alert ends only after checks that could have found its problem.
- A notification has no output of a program.
- Without a webhook, loop.py runs no checks.
"""
