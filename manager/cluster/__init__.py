"""Operations on the cluster's objects, called by routes and gRPC services.

`ClusterEnv` is for replicated objects, `ManagerEnv` for a manager's own status.
"""
