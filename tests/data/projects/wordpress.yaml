# The shape of docker/awesome-compose, wordpress-mysql/compose.yaml
services:
  db:
    image: $HUB/mysql:$TAG
    command: --plugin=native
    volumes: ["db_data:/var/lib/mysql"]
    restart: always
    environment: [MYSQL_PASSWORD=wordpress]
    expose: [3306, 33060]
  wordpress:  # its uploads are in the image's volume
    {image: $HUB/php:$TAG, ports: ["8143:8000"], restart: always, environment: [DB_HOST=db]}
volumes: {db_data: }
