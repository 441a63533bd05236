# The shape of fastapi/full-stack-fastapi-template: three sites that Traefik finds by their labels
x-site: &site {image: $HUB/app:$TAG, restart: always, labels: [traefik.enable=true]}
services:
  proxy:
    image: $HUB/app:$TAG
    command: [--providers.docker, --providers.docker.exposedbydefault=false]
    ports: ["8190:8000"]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
  db: {image: $HUB/postgres:$TAG, restart: always, volumes: ["fastapi-rows:/var/lib/postgresql/data"]}
  adminer: {<<: *site, depends_on: [db]}
  backend: {<<: *site, depends_on: [db]}
  frontend: *site
volumes: {fastapi-rows: }
