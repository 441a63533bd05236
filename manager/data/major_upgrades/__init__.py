"""Major upgrades of PostgreSQL: a restore of the old server's dump, loaded by the new image.

    driver.py       the steps, in the phases of a restore
    one_offs.py     runs and stops its one-off tasks
    core/start.py   builds the operation, which a deploy starts (manager/stacks/steps/upgrades.py)
    core/tasks.py   the one-off tasks, and the check of a group's timelines
    core/switch.py  changes the service together with its volumes, and decides on a rollback

Invariants:
- The service has the old spec exactly while its volumes have the old data. Both change while its
  claims are held, so no server starts on the other version's files, or on none.
- The dump that counts is taken after all tasks have stopped, from a server that listens on no port.
- The old data returns only if no task can have acknowledged a write to the new data.
"""
