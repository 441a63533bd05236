-- Two users with the same rights, so that one password can change while the other is in use.
\set password `cat /run/secrets/db_password`
create role shop;
create database shop owner shop;
create role shop_a login password :'password' in role shop;
create role shop_b login in role shop;
alter role shop_a set role shop;
alter role shop_b set role shop;
