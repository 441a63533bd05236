services:
  app:
    command: [two]
    entrypoint: null
    read_only: false
    cap_add: [SYS_TIME]
    dns: [192.0.2.1, 192.0.2.2]
    env_file: [two.env]
    environment:
      A: ""
      C: !reset null
    healthcheck: {test: [CMD, two]}
    labels: [b=new]
    logging: {options: {max-size: 1m}}
    networks: {front: {aliases: [two]}, default: }
    ports: ["80:80", "8080:80"]
    secrets: [{source: b, target: copy}]
    sysctls: [net.core.somaxconn=2]
    ulimits: {nofile: 7}
    volumes: ["./b:/a:ro", /m]
  replaced:
    ports: !override ["82:82"]
    volumes: !reset []
    hostname: !reset
    logging: {driver: local}
  removed: !reset null
networks: {front: {attachable: true}}
volumes: {data: {labels: {c: d}}}
secrets:
  b: {file: two.env}
