# The shape of mastodon/mastodon, docker-compose.yml
services:
  db:
    <<: &store {restart: always, networks: [inner], healthcheck: {test: [CMD, healthy]}}
    image: $HUB/postgres:$TAG
    shm_size: 256mb
    volumes: ["./postgres14:/var/lib/postgresql/data"]
  redis: {<<: *store, image: $HUB/redis:$TAG, volumes: ["./redis:/data"]}
  streaming:
    <<: &app
      image: $HUB/app:$TAG
      restart: always
      env_file: .env.production
      networks: [outer, inner]
      healthcheck: {test: [CMD-SHELL, "healthy | grep -q . || exit 1"]}
      depends_on: [db, redis]
    ports: ["127.0.0.1:8109:8000"]
  web: {<<: *app, ports: ["127.0.0.1:8110:8000"], volumes: ["./public/system:/mastodon/public/system"]}
  sidekiq: {<<: *app, volumes: ["./public/system:/mastodon/public/system"]}
networks: {outer: , inner: {internal: true}}
---
files: {.env.production: DOMAIN=social.example.com, public/robots.txt: robots}
