"""The cluster's replicated state.

objects/             the stored objects
core/                tables, transactions, commands and snapshots
queries/             queries and small updates that several features share
replicated_store.py  the store on Raft; interface.py is the part that operations use
directory.py         the manager's state directory on disk
"""
