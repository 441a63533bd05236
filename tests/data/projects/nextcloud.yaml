# The shape of nextcloud/docker, .examples/docker-compose/insecure/postgres/fpm/compose.yaml
services:
  db: {image: $HUB/postgres:$TAG, restart: always, volumes: ["db:/var/lib/postgresql/data:Z"], env_file: [db.env]}
  redis: {image: $HUB/redis:$TAG, restart: always}
  app: &app
    image: $HUB/php:$TAG
    restart: always
    volumes: ["files:/var/www/html:z"]
    env_file: [db.env]
    depends_on: [db, redis]
  cron: {<<: *app, entrypoint: /bin/serve}
  web:
    build: ./web
    restart: always
    ports: ["127.0.0.1:8116:8000"]
    volumes: ["files:/var/www/html:z,ro"]
    depends_on: [app]
volumes: {db: , files: }
---
files: {db.env: POSTGRES_PASSWORD=swordfish, web/Dockerfile: "FROM $HUB/app:$TAG"}
