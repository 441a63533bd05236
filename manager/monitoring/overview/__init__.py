"""`skep status`: what is wrong in the cluster, and what is changing.

`core/checklist.py` runs all checks, on stored state and on the leader's observations. A service's
findings come from `tasks.py`, `crashes.py`, `jobs.py` and `running_tasks.py`, and get their
`After` from `recent_changes.py`. Only the route reads tasks' logs (`output.py`), and only on
request, so that neither notifications nor polling do.

`checks.py` gives each check its verdict, `silence.py` finds the nodes without a recent report, and
`causes.py` marks the findings under which clients list others.
"""
