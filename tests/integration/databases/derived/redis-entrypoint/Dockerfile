# The entrypoint adds a setting that no load could know.
FROM redis:8
ENTRYPOINT ["docker-entrypoint.sh", "redis-server", "--appendonly", "yes"]
