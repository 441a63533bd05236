name: merged
services:
  app:
    image: app:1
    command: one
    entrypoint: [init]
    read_only: true
    user: somebody
    cap_add: [NET_ADMIN]
    dns: 192.0.2.1
    env_file: one.env
    environment: {A: base, B: base, C: base}
    healthcheck: {test: [CMD, one], interval: 5s}
    labels: {a: base}
    logging: {driver: json-file}
    networks: {front: {aliases: [one]}}
    ports: ["53:53/tcp", "53:53/udp", "80:80"]
    secrets: [a, {source: a, target: copy}]
    sysctls: {net.core.somaxconn: 1}
    ulimits: {nofile: {soft: 1, hard: 2}}
    volumes: ["data:/z", "./a:/a"]
  replaced:
    image: app:1
    ports: ["81:81"]
    volumes: [/a]
    hostname: one
    logging: {driver: json-file, options: {max-size: 1m}}
  removed:
    image: app:1
networks: {front: {internal: true}}
volumes: {data: {labels: {a: b}}}
secrets:
  a: {file: one.env}
