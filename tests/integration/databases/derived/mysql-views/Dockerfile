# The application's own account defines a view on a view.
FROM mysql:9
ENV MYSQL_DATABASE=shop MYSQL_USER=app MYSQL_PASSWORD=of-app
COPY views.sql /docker-entrypoint-initdb.d/
