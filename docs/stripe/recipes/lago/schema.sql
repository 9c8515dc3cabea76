-- PostgreSQL. Reduced from Lago. Organization 1 is owed 1 (100.00 EUR) and 2 (50.00 of 200.00).
-- Not owed: 3 draft, 4 voided, 5 paid, 6 of another organization, 7 self-billed.
CREATE TABLE invoices (id int PRIMARY KEY, organization_id int, customer_id int, status int,
  payment_status int, total_amount_cents bigint, total_paid_amount_cents bigint,
  self_billed boolean, voided_at timestamp, currency varchar DEFAULT 'EUR',
  payment_due_date date DEFAULT '2024-01-01', payment_method_id uuid DEFAULT gen_random_uuid());
CREATE TABLE payments (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), organization_id int,
  payable_type varchar DEFAULT 'Invoice', payable_id int, amount_cents bigint,
  amount_currency varchar, payment_type varchar, reference varchar, status varchar,
  payable_payment_status varchar, provider_payment_id varchar, created_at timestamp,
  updated_at timestamp NOT NULL, customer_id int CHECK (customer_id IS NOT NULL));

INSERT INTO invoices VALUES
  (1, 1, 1, 1, 0, 10000, 0, false, NULL),
  (2, 1, 1, 1, 0, 20000, 15000, false, NULL),
  (3, 1, 1, 0, 0, 30000, 0, false, NULL),
  (4, 1, 1, 2, 0, 40000, 0, false, '2024-02-01'),
  (5, 1, 1, 1, 1, 50000, 50000, false, NULL),
  (6, 2, 2, 1, 0, 60000, 0, false, NULL),
  (7, 1, 1, 1, 0, 70000, 0, true, NULL);
INSERT INTO payments
  (organization_id, payable_id, amount_cents, payable_payment_status, provider_payment_id,
   updated_at, customer_id)
VALUES
  (1, 2, 15000, 'succeeded', 'pi_deposit', now(), 1),
  (1, 5, 50000, 'succeeded', 'pi_whole', now(), 1);
