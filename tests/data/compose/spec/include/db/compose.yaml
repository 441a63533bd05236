services:
  db:
    image: db:${VERSION}
    environment: [VERSION, "TAG=${TAG}"]
    volumes: ["./init:/init", "data:/data"]
volumes:
  data:
