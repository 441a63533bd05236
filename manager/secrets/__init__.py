"""The life cycle of secrets and configs: versions, reloads, generated values and external stores.

    routes.py                             Docker's routes, and Skep's extensions
    operations.py                         create, list, inspect, update, remove
    rotate.py  rollback.py                change the current version, or plan the change
    revoke.py                             erases a leaked version; core/revocations.py refuses it
    queries.py                            history, usage and progress
    distribute.py                         updates services to a new version
    carry_passwords.py                    changes the secrets with a copy of a database's password
    kinds.py                              the differences between secrets and configs
    sources.py  complete_spec.py          the registry of sources; fetch a value from a source
    findings.py  metrics.py               findings for `skep status`; Prometheus gauges
    retention_loop.py                     removes older versions
    core/                                 decisions about versions, their expiry, and reloads
    generate/  vault/  drivers/           one package for each source
    sealed/                               encrypts values for a project's files; a deploy opens them

A *source* supplies the value of a secret that has no data: a generator, Vault or a driver plugin.

Invariants:
- A version's data never changes. A new value is a new object, made current by `make_current`.
- A rotation and the resulting service updates are committed in one transaction.
- The leader removes no version that a task, a previous spec or a revision refers to.
  A revocation first points previous specs and revisions to the newest version.
- No error, event or log line contains a value, a part of it, or its hash.

To add a source (see tests/unit/manager/secrets/test_sources.py for a small example):
1. Create its package here, with functions that recognize its secrets by their driver's name,
   validate their settings, and fetch a value. A loop, a client and findings are optional.
2. Add an entry to `SOURCES`, before the plugin entry. Only sources.py may import the package.

A source's loop stores a new version with `make_current` and `distribute_version`, and records a
failure as a `SyncProblem`. Skep reports both in events, the history, task errors and `skep status`.
A restricted user needs the plugin entitlement to use the source, unless access/admission/ has its
own rules for that source.
"""
