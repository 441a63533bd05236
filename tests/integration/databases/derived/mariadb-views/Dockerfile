# The application's own account defines a view on a view.
FROM mariadb:10.11
ENV MARIADB_DATABASE=shop MARIADB_USER=app MARIADB_PASSWORD=of-app
COPY views.sql /docker-entrypoint-initdb.d/
