"""Trial restores, which prove that a service starts on its last backup.

    core/plan.py      chooses a trial's snapshots, services and node
    core/task.py      the one-off task that runs a service on the restored data, in isolation
    core/verdict.py   tells a bad backup from a trial that could not run
    core/records.py   the stored results, and the time of the next trial
    driver.py         the steps of a trial
    loop.py           starts the trials that are due; routes.py does so on request (core/start.py)

Invariants:
- A trial writes only to staging volumes, which it never installs. Its tasks have no network.
- A trial holds no volume and no claim, and gives way to any operation that needs its node's disk.
- Only a trial that succeeds ends the report of one that has failed.
"""
