# The shape of goauthentik/authentik, docker-compose.yml
services:
  postgresql:
    image: $HUB/postgres:$TAG
    restart: unless-stopped
    healthcheck: &check {test: [CMD-SHELL, "healthy $${POSTGRES_USER}"], start_period: 20s, interval: 30s}
    volumes: ["authentik-rows:/var/lib/postgresql/data"]
    environment: {POSTGRES_PASSWORD: "${DB_PASSWORD:?set it}", POSTGRES_USER: "${DB_USER:-login}"}
    env_file: [.env]
  redis: {image: $HUB/redis:$TAG, command: --save 60 1, restart: unless-stopped, healthcheck: *check, volumes: ["authentik-redis:/data"]}
  server:
    <<: &app
      image: $HUB/app:$TAG
      restart: unless-stopped
      env_file: [.env]
      depends_on: {postgresql: {condition: service_healthy}, redis: {condition: service_healthy}}
    volumes: ["./media:/media", "./custom-templates:/templates"]
    ports: ["${HTTP_PORT:-8103}:8000"]
  worker:
    <<: *app
    user: root
    volumes: ["/var/run/docker.sock:/var/run/docker.sock", "./media:/media", "./certs:/certs", "./custom-templates:/templates"]
volumes: {authentik-rows: {driver: local}, authentik-redis: {driver: local}}
---
files: {.env: "DB_PASSWORD=swordfish\nSECRET_KEY=abc+def/ghi="}
