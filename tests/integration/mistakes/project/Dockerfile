FROM python:3-slim
WORKDIR /app
COPY *.py ./
COPY migrations migrations
