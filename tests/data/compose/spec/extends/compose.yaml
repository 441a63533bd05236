services:
  web:
    extends: {file: base/common.yaml, service: app}
    environment: {ROLE: web}
    ports: ["80:80"]
    volumes: ["./own:/own"]
  worker:
    extends: web
    command: work
    environment: {ROLE: worker}
    ports: !reset []
