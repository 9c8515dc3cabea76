-- SQLite. Reduced from the Antaeus challenge. Owed: 1 (120.35 EUR) and 3 (310.10 DKK).
CREATE TABLE Customer (id integer PRIMARY KEY, currency varchar(3));
CREATE TABLE Invoice (id integer PRIMARY KEY, currency varchar(3), "value" decimal(1000,2),
  customer_id int REFERENCES Customer (id), status text);

INSERT INTO Customer VALUES (1, 'EUR'), (2, 'DKK');
INSERT INTO Invoice VALUES
  (1, 'EUR', 120.35, 1, 'PENDING'),
  (2, 'EUR', 80, 1, 'PAID'),
  (3, 'DKK', 310.10, 2, 'PENDING');
