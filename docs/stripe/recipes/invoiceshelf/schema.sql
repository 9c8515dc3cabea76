-- SQLite. Reduced from Crater and InvoiceShelf. Company 1 is owed 1 (100.00 EUR), 2 (50.00 of
-- 200.00 EUR) and 6 (600 JPY). Not owed: 3 draft, 4 paid, 5 of another company.
CREATE TABLE currencies (id integer PRIMARY KEY, code varchar);
CREATE TABLE invoices (id integer PRIMARY KEY, company_id int, customer_id int, status varchar,
  paid_status varchar, sub_total int, total int, due_amount int, currency_id int DEFAULT 3,
  due_date date DEFAULT '2024-01-01', reference_number varchar);
CREATE TABLE payments (id integer PRIMARY KEY, company_id int, customer_id int, invoice_id int,
  currency_id int, amount int, payment_number varchar, payment_date date);

INSERT INTO currencies VALUES (1, 'USD'), (3, 'EUR'), (4, 'JPY');
INSERT INTO invoices
  (id, company_id, customer_id, status, paid_status, sub_total, total, due_amount)
VALUES
  (1, 1, 1, 'SENT', 'UNPAID', 8000, 10000, 10000),
  (2, 1, 1, 'SENT', 'PARTIALLY_PAID', 16000, 20000, 5000),
  (3, 1, 1, 'DRAFT', 'UNPAID', 24000, 30000, 30000),
  (4, 1, 1, 'COMPLETED', 'PAID', 32000, 40000, 0),
  (5, 2, 2, 'SENT', 'UNPAID', 40000, 50000, 50000),
  (6, 1, 3, 'VIEWED', 'UNPAID', 48000, 60000, 60000);
UPDATE invoices SET currency_id = 4 WHERE id = 6;
INSERT INTO payments VALUES
  (1, 1, 1, 2, 3, 15000, 'PAY-1', '2024-01-05'),
  (2, 1, 1, 4, 3, 40000, 'PAY-2', '2024-01-05');
