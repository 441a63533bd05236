# The shape of apache/superset, docker-compose-image-tag.yml
x-app: &app
  image: $HUB/checked:$TAG
  env_file: &variables [{path: docker/.env, required: true}, {path: docker/.env-local, required: false}]
  user: root
  depends_on: [db, redis]
  volumes: ["./docker:/app/docker", "home:/app/home"]
services:
  redis: {image: $HUB/redis:$TAG, container_name: superset_cache, restart: unless-stopped, volumes: ["superset-redis:/data"]}
  db:
    image: $HUB/postgres:$TAG
    container_name: superset_db
    env_file: *variables
    restart: unless-stopped
    volumes: ["superset-rows:/var/lib/postgresql/data", "./docker/initdb.d:/docker-entrypoint-initdb.d"]
  superset: {<<: *app, container_name: superset_app, restart: unless-stopped, ports: ["8134:8000"]}
  superset-init: {<<: *app, container_name: superset_init, entrypoint: [/app/docker/init.sh], healthcheck: {disable: true}}
  superset-worker: {<<: *app, container_name: superset_worker, restart: unless-stopped, healthcheck: {test: [CMD-SHELL, "healthy $$HOSTNAME"]}}
  superset-worker-beat: {<<: *app, container_name: superset_worker_beat, restart: unless-stopped, healthcheck: {disable: true}}
volumes: {home: {external: false}, superset-rows: {external: false}, superset-redis: {external: false}}
---
name: docker-compose-image-tag.yml
files:
  docker/.env: DB_HOST=db
  docker/init.sh: "#!/bin/sh\nonce /app/home/init.runs"
  docker/initdb.d/examples.sh: "#!/bin/sh"
  docker/python/settings.py: settings
ends: {superset-init: volume/home/init.runs}
plan: ["add :ro if tasks only read it"]
remedy: {"./docker:/app/docker": "./docker:/app/docker:ro"}
