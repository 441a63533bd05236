"""PostgreSQL with Patroni and etcd, on three real nodes."""
