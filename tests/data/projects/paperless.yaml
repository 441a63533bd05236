# The shape of paperless-ngx/paperless-ngx, docker/compose/docker-compose.postgres-tika.yml
services:
  broker: {image: $HUB/redis:$TAG, restart: unless-stopped, volumes: ["paperless-queue:/data"]}
  db: {image: $HUB/postgres:$TAG, restart: unless-stopped, volumes: ["paperless-rows:/var/lib/postgresql/data"]}
  webserver:
    image: $HUB/checked:$TAG
    restart: unless-stopped
    depends_on: [db, broker, gotenberg, tika]
    ports: ["8108:8000"]
    volumes: ["data:/paperless/data", "media:/paperless/media", "./export:/paperless/export", "./consume:/paperless/consume"]
    env_file: docker-compose.env
    environment: {BROKER: "redis://broker:6379", TIKA: 1}
  gotenberg: {image: $HUB/app:$TAG, restart: unless-stopped, command: [convert, "--allow=file:///tmp/.*"]}
  tika: {image: $HUB/app:$TAG, restart: unless-stopped}
volumes: {data: , media: , paperless-rows: , paperless-queue: }
---
name: docker-compose.postgres-tika.yml
files: {docker-compose.env: "# Only comments, until the user sets something."}
