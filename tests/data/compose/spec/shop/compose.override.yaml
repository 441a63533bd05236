services:
  web:
    environment: [DEBUG=true]
