production:
  adapter: mysql2
  host: <%= ENV["REDMINE_DB_MYSQL"] %>
  database: <%= ENV["REDMINE_DB_DATABASE"] %>
  username: root
  password: <%= ENV["REDMINE_DB_PASSWORD"] %>
  encoding: utf8mb4
