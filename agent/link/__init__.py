"""The node's link to the leader: the session, and the calls that features make in it.

| module | job |
|---|---|
| `link.py` | `call`, `watch`, `upload` and `report`, for the rows of `protos/calls.py` |
| `connection.py` `grpc_connection.py` | carry encoded messages to one manager |
| `session.py` `messages.py` | finds the leader, registers, and reconnects |
| `machine_check.py` | asks, before a manager starts, whether this machine is a clone |
| `heartbeats.py` | sends heartbeats, and pings between them |
| `reachability.py` `standby.py` | find a manager that answers, and the likely next leader |
| `relay_fallback.py` `relay_client.py` | reach the leader through a follower |
"""
