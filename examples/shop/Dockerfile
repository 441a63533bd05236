FROM python:3.15-alpine
RUN apk add --no-cache postgresql-client
COPY --chmod=755 shop.py /usr/local/bin/shop
