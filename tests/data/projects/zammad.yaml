# The shape of zammad/zammad-docker-compose, docker-compose.yml
version: "3.3"
services:
  rails: &rails
    image: $HUB/app:$TAG
    restart: always
    labels: {io.example.pull: always}
    depends_on: [postgresql]
    links: [search, postgresql]
    volumes: ["home:/home/zammad"]
  scheduler: {<<: *rails, depends_on: [rails]}
  websocket: {<<: *rails, depends_on: [rails], links: [postgresql]}
  nginx: {<<: *rails, depends_on: [rails], links: [rails, websocket]}
  backup:
    <<: *rails
    image: $HUB/postgres:$TAG
    entrypoint: serve
    depends_on: [rails]
    links: [postgresql]
    volumes: ["home:/home/zammad", "backups:/var/tmp/zammad"]
  search: {image: $HUB/app:$TAG, restart: always, volumes: ["index:/usr/share/search/data"]}
  postgresql: {image: $HUB/postgres:$TAG, restart: always}  # its rows are in the image's volume
volumes: {home: {driver: local}, backups: {driver: local}, index: {driver: local}}
---
name: docker-compose.yml
