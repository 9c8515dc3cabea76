-- Shaped like Paymenter. An invoice has no amount: it owes price * quantity of its items, less the
-- transactions that have succeeded.
CREATE TABLE users (id integer PRIMARY KEY, first_name varchar, last_name varchar);
CREATE TABLE invoices (id integer PRIMARY KEY, status varchar, user_id integer REFERENCES users (id),
  due_at date DEFAULT '2024-01-01', currency_code varchar DEFAULT 'USD');
CREATE TABLE invoice_items (id integer PRIMARY KEY, invoice_id integer REFERENCES invoices (id),
  price numeric, quantity integer);
CREATE TABLE invoice_transactions (id integer PRIMARY KEY, invoice_id integer REFERENCES invoices (id),
  amount numeric, status varchar);
INSERT INTO users VALUES (1, 'Eva', 'Lind'), (2, 'Ben', 'Okafor');
INSERT INTO invoices (id, status, user_id) VALUES
  (1, 'paid', 1), (2, 'pending', 1), (3, 'pending', 2), (4, 'pending', 2);
INSERT INTO invoice_items VALUES
  (1, 1, 3.99, 2), (2, 2, 5.99, 3), (3, 2, 8, 1), (4, 3, 9.99, 2), (5, 4, 3.99, 1);
INSERT INTO invoice_transactions VALUES
  (1, 1, 7.98, 'succeeded'), (2, 3, 5, 'succeeded'), (3, 2, 25.97, 'failed'), (4, 4, 3.99, 'processing');
