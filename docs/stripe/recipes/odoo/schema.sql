-- PostgreSQL. Reduced from Odoo. Company 1 is owed 1 (100.00 EUR), 2 (50.00 of 200.00 EUR) and
-- 8 (800.00 USD). Not owed: 3 draft, 4 cancelled, 5 paid, 6 credit note, 7 vendor bill, 9 of
-- another company.
CREATE TABLE res_currency (id int PRIMARY KEY, name varchar);
CREATE TABLE account_move (id int PRIMARY KEY, move_type varchar, state varchar,
  payment_state varchar, amount_total numeric, amount_residual numeric,
  currency_id int REFERENCES res_currency, company_id int, partner_id int DEFAULT 7,
  invoice_date_due date DEFAULT '2024-01-01', ref varchar,
  payment_reference varchar DEFAULT 'quote this on your transfer');

INSERT INTO res_currency VALUES (1, 'EUR'), (2, 'USD');
INSERT INTO account_move VALUES
  (1, 'out_invoice', 'posted', 'not_paid', 100, 100, 1, 1),
  (2, 'out_invoice', 'posted', 'partial', 200, 50, 1, 1),
  (3, 'out_invoice', 'draft', 'not_paid', 300, 300, 1, 1),
  (4, 'out_invoice', 'cancel', 'not_paid', 400, 400, 1, 1),
  (5, 'out_invoice', 'posted', 'paid', 500, 0, 1, 1),
  (6, 'out_refund', 'posted', 'not_paid', 600, 600, 1, 1),
  (7, 'in_invoice', 'posted', 'not_paid', 700, 700, 1, 1),
  (8, 'out_invoice', 'posted', 'not_paid', 800, 800, 2, 1),
  (9, 'out_invoice', 'posted', 'not_paid', 900, 900, 1, 2);

-- Entry 10 is the payment of 150.00 on invoice 2, and entry 11 that of invoice 5.
CREATE TABLE account_move_line (id int PRIMARY KEY, move_id int);
CREATE TABLE account_partial_reconcile (debit_move_id int, credit_move_id int,
  debit_amount_currency numeric);
CREATE TABLE account_payment (id int PRIMARY KEY, move_id int);
CREATE TABLE payment_transaction (payment_id int, provider_reference varchar);
INSERT INTO account_move VALUES (10, 'entry', 'posted', 'not_paid', 150, 0, 1, 1),
  (11, 'entry', 'posted', 'not_paid', 500, 0, 1, 1);
INSERT INTO account_move_line VALUES (21, 2), (101, 10), (51, 5), (111, 11);
INSERT INTO account_partial_reconcile VALUES (21, 101, 150), (51, 111, 500);
INSERT INTO account_payment VALUES (1, 10);
INSERT INTO payment_transaction VALUES (1, 'pi_deposit');
