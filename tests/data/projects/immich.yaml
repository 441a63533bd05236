# The shape of immich-app/immich, docker/docker-compose.yml
name: immich
services:
  immich-server:
    container_name: immich_server
    image: $HUB/checked:$TAG
    volumes: ["${UPLOADS}:/data", "/etc/localtime:/etc/localtime:ro"]
    env_file: [.env]
    ports: ["8107:8000"]
    depends_on: [redis, database]
    restart: always
    healthcheck: {disable: false}
  immich-machine-learning:
    container_name: immich_machine_learning
    image: $HUB/checked:$TAG
    volumes: ["models:/cache"]
    env_file: [.env]
    restart: always
    healthcheck: {disable: false}
  redis: {container_name: immich_redis, image: $HUB/redis:$TAG, restart: always, healthcheck: {test: healthy || exit 1}}
  database:
    container_name: immich_postgres
    image: $HUB/postgres:$TAG
    environment: {POSTGRES_PASSWORD: "${DB_PASSWORD}"}
    volumes: ["${ROWS}:/var/lib/postgresql/data"]
    shm_size: 128mb
    restart: always
volumes: {models: }
---
files: {.env: "UPLOADS=./library\nROWS=./postgres\nDB_PASSWORD=postgres"}
