-- MySQL or MariaDB. Reduced from Invoice Ninja 5. Company 1 is owed 1 (100.00 EUR), 2 (50.00 of
-- 200.00 EUR) and 3 (30.10 USD). Not owed: 4 draft, 5 paid, 6 cancelled, 7 deleted, 8 pro forma,
-- 9 only a deposit is due, 10 Invoice Ninja charges it, 11 of another company.
CREATE TABLE currencies (id int unsigned PRIMARY KEY, code varchar(191) NOT NULL);
CREATE TABLE companies (id int unsigned PRIMARY KEY, settings mediumtext);
CREATE TABLE group_settings (id int unsigned PRIMARY KEY, settings mediumtext);
CREATE TABLE clients (id int unsigned PRIMARY KEY, group_settings_id int unsigned,
  settings mediumtext, balance decimal(20,6) NOT NULL, paid_to_date decimal(20,6) NOT NULL,
  is_deleted tinyint(1) NOT NULL DEFAULT 0);
CREATE TABLE client_gateway_tokens (id int unsigned PRIMARY KEY, client_id int unsigned,
  company_gateway_id int unsigned NOT NULL, gateway_customer_reference varchar(191), token text,
  is_default tinyint(1) NOT NULL, deleted_at timestamp(6) NULL);
CREATE TABLE invoices (id int unsigned PRIMARY KEY, company_id int unsigned NOT NULL,
  client_id int unsigned NOT NULL, status_id int unsigned NOT NULL, amount decimal(20,6) NOT NULL,
  balance decimal(20,6) NOT NULL, paid_to_date decimal(20,6) NOT NULL, partial decimal(20,6),
  is_deleted tinyint(1) NOT NULL DEFAULT 0, is_proforma tinyint(1) NOT NULL DEFAULT 0,
  auto_bill_enabled tinyint(1) NOT NULL DEFAULT 0, user_id int unsigned NOT NULL DEFAULT 1,
  due_date datetime DEFAULT '2024-01-01', deleted_at timestamp(6) NULL);
CREATE TABLE payments (id int unsigned AUTO_INCREMENT PRIMARY KEY, company_id int unsigned NOT NULL,
  client_id int unsigned NOT NULL, status_id int unsigned NOT NULL, amount decimal(20,6) NOT NULL,
  applied decimal(20,6) NOT NULL, currency_id int unsigned NOT NULL, user_id int unsigned,
  date date, transaction_reference varchar(191), is_deleted tinyint(1) NOT NULL DEFAULT 0,
  deleted_at timestamp(6) NULL);
CREATE TABLE paymentables (id int unsigned AUTO_INCREMENT PRIMARY KEY,
  payment_id int unsigned NOT NULL, paymentable_type varchar(191) NOT NULL,
  paymentable_id int unsigned NOT NULL, amount decimal(16,4) NOT NULL,
  refunded decimal(16,4) NOT NULL DEFAULT 0);
CREATE TABLE company_ledgers (id int unsigned AUTO_INCREMENT PRIMARY KEY,
  company_id int unsigned NOT NULL, client_id int unsigned, adjustment decimal(20,6),
  balance decimal(20,6), company_ledgerable_type varchar(191) NOT NULL,
  company_ledgerable_id int unsigned NOT NULL);

INSERT INTO currencies VALUES (1, 'USD'), (2, 'GBP'), (3, 'EUR');
INSERT INTO companies VALUES (1, '{"currency_id":"3"}'), (2, '{"currency_id":"2"}');
INSERT INTO group_settings VALUES (1, '{"currency_id":"1"}');
INSERT INTO clients (id, group_settings_id, settings, balance, paid_to_date) VALUES
  (1, NULL, '{"currency_id":""}', 2050, 650),
  (2, 1, '{}', 30.10, 0),
  (3, NULL, '{"currency_id":"3"}', 1100, 0);
INSERT INTO client_gateway_tokens VALUES
  (1, 1, 1, 'cus_NffrFeUfNV2Hib', 'pm_1MqLiJLkdIwHu7ixUEgbFdYF', 1, NULL),
  (2, 1, 1, 'cus_NffrFeUfNV2Hib', 'pm_1MqM05LkdIwHu7ixlDxxO6Mc', 1, '2024-02-01'),
  (3, 2, 1, 'cus_NeZwdNtLEOXuvB', 'pm_1NO6mA2eZvKYlo2CEydeHsKT', 1, NULL);
INSERT INTO invoices (id, company_id, client_id, status_id, amount, balance, paid_to_date) VALUES
  (1, 1, 1, 2, 100, 100, 0),
  (2, 1, 1, 3, 200, 50, 150),
  (3, 1, 2, 2, 30.10, 30.10, 0),
  (4, 1, 1, 1, 400, 400, 0),
  (5, 1, 1, 4, 500, 0, 500),
  (6, 1, 1, 5, 600, 0, 0),
  (7, 1, 1, 2, 700, 700, 0),
  (8, 1, 1, 2, 800, 800, 0),
  (9, 1, 1, 2, 900, 900, 0),
  (10, 1, 1, 2, 1000, 1000, 0),
  (11, 2, 3, 2, 1100, 1100, 0);
UPDATE invoices SET is_deleted = 1, deleted_at = '2024-02-01' WHERE id = 7;
UPDATE invoices SET is_proforma = 1 WHERE id = 8;
UPDATE invoices SET partial = 90 WHERE id = 9;
UPDATE invoices SET auto_bill_enabled = 1 WHERE id = 10;
INSERT INTO payments (id, company_id, client_id, status_id, amount, applied, currency_id) VALUES
  (1, 1, 1, 4, 650, 650, 3);
INSERT INTO paymentables VALUES (1, 1, 'invoices', 2, 150, 0), (2, 1, 'invoices', 5, 500, 0);
