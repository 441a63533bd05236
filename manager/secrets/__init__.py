"""The life cycle of secrets and configs: versions, reloads, generated values and outside stores.

    rotate.py  rollback.py  update.py   the operations that change the current version
    update_services.py                  gives the services the new version's id
    sources.py  source_specs.py         values that no user supplies
    plan.py  queries.py  metrics.py     the dry run; history, usage and progress; gauges
    retention_loop.py                   removes older versions
    core/                               numbers, names, uses and retention of versions
    reload/  generate/  expiry/  drivers/  vault/

Invariants:
- A version's data never changes. A new value is a new object, made current by `make_current`.
- A rotation and the updates of its services are one transaction.
- The leader removes no version that a task, a previous spec or a revision refers to.
- No error, event or log line contains a value, a part of it, or its hash.
"""
