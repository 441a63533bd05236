"""An ordinary application on three nodes: web, worker, migration, PostgreSQL and Redis."""
