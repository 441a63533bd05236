name: shop
x-app: &app
  build: .
  environment:
    DATABASE_URL: postgresql://shop:${DB_PASSWORD}@db/shop
    SECRET_KEY: ${SECRET_KEY}
    CURRENCY: EUR
services:
  web:
    <<: *app
    command: gunicorn --bind 0.0.0.0:8000 app:application
    restart: unless-stopped
    ports: ["8080:8000"]
    volumes: ["uploads:/uploads"]
    depends_on: {migrate: {condition: service_completed_successfully}}
  worker:
    <<: *app
    command: python3 worker.py
    restart: unless-stopped
    volumes: ["uploads:/uploads"]
    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate:
    <<: *app
    command: python3 migrate.py
    depends_on: {db: {condition: service_healthy}}
  db:
    image: postgres:17
    restart: unless-stopped
    environment:
      POSTGRES_USER: shop
      POSTGRES_PASSWORD: ${DB_PASSWORD}
    volumes: ["pgdata:/var/lib/postgresql/data"]
    healthcheck: {test: "pg_isready -h 127.0.0.1 -U shop", interval: 3s}
volumes:
  uploads:
  pgdata:
