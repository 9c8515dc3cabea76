-- PostgreSQL. Reduced from Kill Bill. Owed: a (60.00 + 40.00 EUR) and d (80.00, less 5.00 of credit
-- and 25.00 paid; one payment did not complete). Not owed: b paid, c draft, e void, f of another
-- tenant, g migrated.
CREATE TABLE invoices (record_id serial PRIMARY KEY, id varchar(36) UNIQUE, account_id varchar(36),
  status varchar(15), currency varchar(3), migrated bool, tenant_record_id bigint);
CREATE TABLE invoice_items (record_id serial PRIMARY KEY, id varchar(36) UNIQUE,
  invoice_id varchar(36), account_id varchar(36), amount numeric(15,9), currency varchar(3));
CREATE TABLE invoice_payments (record_id serial PRIMARY KEY, id varchar(36) UNIQUE,
  invoice_id varchar(36), amount numeric(15,9), currency varchar(3), status varchar(50),
  type varchar(24) DEFAULT 'ATTEMPT', payment_date timestamp, payment_cookie_id varchar(255),
  linked_invoice_payment_id varchar(36));

INSERT INTO invoices (id, account_id, status, currency, migrated, tenant_record_id) VALUES
  ('a', 'k', 'COMMITTED', 'EUR', false, 1),
  ('b', 'k', 'COMMITTED', 'EUR', false, 1),
  ('c', 'k', 'DRAFT', 'EUR', false, 1),
  ('d', 'k', 'COMMITTED', 'EUR', false, 1),
  ('e', 'k', 'VOID', 'EUR', false, 1),
  ('f', 'l', 'COMMITTED', 'EUR', false, 2),
  ('g', 'k', 'COMMITTED', 'EUR', true, 1);
INSERT INTO invoice_items (id, invoice_id, account_id, amount, currency) VALUES
  ('i1', 'a', 'k', 60, 'EUR'), ('i2', 'a', 'k', 40, 'EUR'), ('i3', 'b', 'k', 200, 'EUR'),
  ('i4', 'c', 'k', 300, 'EUR'), ('i5', 'd', 'k', 80, 'EUR'), ('i6', 'd', 'k', -5, 'EUR'),
  ('i7', 'e', 'k', 500, 'EUR'), ('i8', 'f', 'l', 600, 'EUR'), ('i9', 'g', 'k', 700, 'EUR');
INSERT INTO invoice_payments (id, invoice_id, amount, currency, status) VALUES
  ('p1', 'b', 200, 'EUR', 'SUCCESS'),
  ('p2', 'd', 25, 'EUR', 'SUCCESS'),
  ('p3', 'd', 50, 'EUR', 'INIT');
