# A service with arguments has its own dump and load. Its migration writes to the same volume.
name: notes
services:
  migrate:
    image: busybox
    command: sh -c 'echo migrated >>/data/text'
    volumes: ["data:/data"]
    deploy: {mode: replicated-job}
  app:
    image: busybox
    entrypoint: [sleep]
    command: [1d]
    stop_signal: SIGKILL
    environment: [ROUND]
    volumes: ["data:/data"]
    depends_on:
      migrate: {condition: service_completed_successfully}
    deploy:
      labels:
        skep.backup.schedule: "0 3 1 1 *"
        skep.backup.dump: gzip </data/text
        skep.backup.load: gunzip >/data/text
      update_config: {monitor: 1s}
volumes:
  data:
