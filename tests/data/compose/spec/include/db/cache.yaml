services:
  cache:
    image: cache:${VERSION}
    volumes: ["./conf:/conf"]
