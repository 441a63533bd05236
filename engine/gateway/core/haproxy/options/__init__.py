"""A service's options (`HttpOptions`) in HAProxy: a Lua action that reads them from a map.

    encoding.py   encodes the options as map entries, and marks the plans that have any
    action.py     the rules, and the action that answers or rewrites a request
    clients.py    Lua: a request's real client, address lists and rate limits
    passwords.py  Lua: basic authentication, with a cache and a queue for the daemon's checks

HAProxy's rules cannot be skipped as a group, and take neither a header's name nor a password's hash
from a map. As rules, the options would slow down every service and need reloads; see decision 0090.
"""
