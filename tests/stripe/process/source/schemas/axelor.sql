-- Shaped like Axelor. A sale has operation_type_select 3, and is posted with status_select 3. No
-- status means paid. The columns company_* are in euros.
CREATE TABLE base_company (id bigint PRIMARY KEY, name text);
CREATE TABLE base_partner (id bigint PRIMARY KEY, name text);
CREATE TABLE account_invoice (
  id bigint PRIMARY KEY,
  company bigint REFERENCES base_company,
  operation_type_select integer,
  status_select integer,
  irrecoverable_status_select integer,
  currency char(3),
  ex_tax_total numeric(20,2),
  tax_total numeric(20,2),
  amount_paid numeric(20,2),
  in_tax_total numeric(20,2),
  amount_remaining numeric(20,2),
  company_tax_total numeric(20,2),
  company_in_tax_total numeric(20,2),
  company_in_tax_total_remaining numeric(20,2),
  partner bigint DEFAULT 1 REFERENCES base_partner,
  payment_move bigint,
  archived boolean,
  debit_blocking_ok boolean,
  canceled_payment_schedule bigint);
INSERT INTO base_company VALUES (1, 'Nordet'), (2, 'Sudet');
INSERT INTO base_partner VALUES (1, 'Alder');
INSERT INTO account_invoice VALUES
  (1, 1, 3, 3, 0, 'EUR', 100, 20, 120),
  (2, 1, 3, 3, 0, 'EUR', 200, 40, 50),
  (3, 1, 3, 3, 0, 'USD', 300, 0, 0),
  (4, 2, 3, 3, 0, 'EUR', 400, 80, 0),
  (5, 1, 4, 3, 0, 'EUR', 500, 100, 0),
  (6, 1, 3, 1, 0, 'EUR', 600, 120, 0),
  (7, 1, 3, 3, 2, 'EUR', 700, 140, 0);
UPDATE account_invoice SET in_tax_total = ex_tax_total + tax_total,
  amount_remaining = ex_tax_total + tax_total - amount_paid;
UPDATE account_invoice SET company_tax_total = tax_total,
  company_in_tax_total = in_tax_total * CASE currency WHEN 'USD' THEN 0.9 ELSE 1 END,
  company_in_tax_total_remaining = amount_remaining * CASE currency WHEN 'USD' THEN 0.9 ELSE 1 END;
