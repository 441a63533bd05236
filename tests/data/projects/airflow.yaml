# The shape of apache/airflow, docs/apache-airflow/howto/docker-compose/docker-compose.yaml
x-common: &common
  image: $HUB/app:$TAG
  environment: {FERNET_KEY: "", EXAMPLES: "true", UNSET_OPTION: , EXTRAS: "${EXTRAS:-}"}
  volumes: ["${PROJECT:-.}/dags:/airflow/dags", "${PROJECT:-.}/logs:/airflow/logs", "${PROJECT:-.}/config:/airflow/config"]
  user: "${AIRFLOW_UID:-50000}:0"
  depends_on: &stores {redis: {condition: service_healthy}, postgres: {condition: service_healthy}}
x-server: &server
  <<: *common
  restart: always
  healthcheck: &check {test: [CMD, healthy], interval: 30s, retries: 5, start_period: 30s}
  depends_on: {<<: *stores, airflow-init: {condition: service_completed_successfully}}
services:
  postgres: {image: $HUB/postgres:$TAG, restart: always, healthcheck: *check, volumes: ["airflow-rows:/var/lib/postgresql/data"]}
  redis: {image: $HUB/redis:$TAG, restart: always, healthcheck: *check, expose: [6379]}
  airflow-webserver: {<<: *server, ports: ["8135:8000"]}
  airflow-scheduler: *server
  airflow-worker: *server
  airflow-triggerer: *server
  airflow-init:
    <<: *common
    entrypoint: /bin/sh
    command: [-c, "mkdir -p /sources/logs /sources/dags; once /sources/logs/init.runs"]
    user: "0:0"
    volumes: ["${PROJECT:-.}:/sources"]
  airflow-cli: {<<: *common, profiles: [debug]}
  flower: {<<: *server, profiles: [flower], ports: ["8136:8000"]}
volumes: {airflow-rows: }
---
ends: {airflow-init: project/logs/init.runs}
plan: [". is not sent to the nodes, because tasks may write to it", mount only the files and folders in it]
remedy: {'"${PROJECT:-.}:/sources"': '"./logs:/sources/logs", "./dags:/sources/dags"'}
