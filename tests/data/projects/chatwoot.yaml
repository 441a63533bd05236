# The shape of chatwoot/chatwoot, docker-compose.production.yaml
version: "3"
services:
  base: &base  # only a template, but it is started too, and ends at once
    image: $HUB/console:$TAG
    env_file: .env
    volumes: ["storage:/app/storage"]
  rails: {<<: *base, entrypoint: serve, restart: always, depends_on: [postgres, redis], ports: ["127.0.0.1:8104:8000"]}
  sidekiq: {<<: *base, command: [serve], restart: always, depends_on: [postgres, redis]}
  postgres:
    image: $HUB/postgres:$TAG
    restart: always
    ports: ["127.0.0.1:8105:8000"]
    volumes: ["chatwoot-rows:/var/lib/postgresql/data"]
    environment: [POSTGRES_PASSWORD=]
  redis:
    image: $HUB/redis:$TAG
    restart: always
    command: [sh, -c, 'server --password "$REDIS_PASSWORD"']
    env_file: .env
    volumes: ["chatwoot-queue:/data"]
    ports: ["127.0.0.1:8106:8000"]
  bridge: {image: $HUB/app:$TAG, platform: linux/amd64, restart: always, volumes: ["bridge:/app/data"]}
volumes: {storage: , chatwoot-rows: , chatwoot-queue: , bridge: }
---
name: docker-compose.production.yaml
files: {.env: "REDIS_PASSWORD=swordfish\nSENDER='Help <help@example.com>'\nEMPTY="}
ends: {base: }
