# The shape of netbox-community/netbox-docker, docker-compose.yml
version: "3"
services:
  netbox: &netbox
    build: {context: ., args: ["BRANCH=${BRANCH-main}"]}
    image: $HUB/app:$TAG
    depends_on: [postgres, redis, netbox-worker]
    env_file: app.env
    volumes:
      - ./startup:/opt/netbox/startup:ro
      - ./settings:/etc/netbox/config:ro
      - proxy:/etc/netbox-nginx/
      - static:/opt/netbox/static
      - media:/opt/netbox/media
      - reports:/etc/netbox/reports:ro
  netbox-worker: {<<: *netbox, depends_on: [redis], entrypoint: [serve, manage], command: [worker]}
  nginx:
    image: $HUB/app:$TAG
    depends_on: [netbox]
    ports: [8000]
    volumes: ["static:/opt/netbox/static:ro", "proxy:/etc/netbox-nginx/:ro"]
  postgres: {image: $HUB/postgres:$TAG, env_file: db.env, volumes: ["netbox-rows:/var/lib/postgresql/data"]}
  redis: {image: $HUB/redis:$TAG, volumes: ["netbox-queue:/data"]}
volumes: {static: &local {driver: local}, proxy: *local, media: *local, reports: *local, netbox-rows: *local, netbox-queue: *local}
---
name: docker-compose.yml
files: {app.env: DB_HOST=postgres, db.env: POSTGRES_PASSWORD=swordfish, startup/users.py: users, settings/main.py: main, settings/ldap/__init__.py: ""}
warnings: [since it comes from its registry]
