"""The life of a preview: a stack that the managers remove, with its data, when its time is up.

    deploy ──► countdown ──► ending ──► services stop ──► nodes delete its data ──► forgotten
       ▲           │           ▲                                                       │
       └─ renews ──┘     `skep stack rm`                a node that is down keeps a note ┘

Invariants:

- Only monotonic time counts down, so no date can end a preview early.
- A node deletes only what carries the preview's id, which it has set on creation.
- Whatever another stack or container uses stays.
"""
