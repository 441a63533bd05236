CREATE TABLE orders (item text);
CREATE DEFINER = app VIEW paid AS SELECT item FROM orders;
CREATE DEFINER = app VIEW shipped AS SELECT item FROM paid;
