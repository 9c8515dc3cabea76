-- MySQL or MariaDB. Reduced from Akaunting 3. Company 1 is owed 1 (100.10 EUR; its payment was
-- deleted) and 2 (50.10 of 200.30). Not owed: 3 draft, 4 cancelled, 5 paid, 6 deleted, 7 a bill,
-- 8 a template, 9 of another company. Left to a person: 10 is partly paid in another currency.
CREATE TABLE ak_documents (id int unsigned PRIMARY KEY, company_id int unsigned NOT NULL,
  type varchar(191) NOT NULL, status varchar(191) NOT NULL, amount double(15,4) NOT NULL,
  deleted_at timestamp NULL, currency_code varchar(191) NOT NULL DEFAULT 'EUR',
  currency_rate double(15,8) NOT NULL DEFAULT 1, contact_id int unsigned NOT NULL DEFAULT 7,
  category_id int unsigned NOT NULL DEFAULT 1, due_at datetime NOT NULL DEFAULT '2024-01-01');
CREATE TABLE ak_transactions (id int unsigned AUTO_INCREMENT PRIMARY KEY, company_id int NOT NULL,
  type varchar(191) NOT NULL, document_id int, amount double(15,4) NOT NULL,
  currency_code varchar(191) NOT NULL, deleted_at timestamp NULL, currency_rate double(15,8),
  number varchar(191), paid_at datetime, account_id int, contact_id int, category_id int,
  payment_method varchar(191), reference varchar(191), KEY (document_id));

INSERT INTO ak_documents (id, company_id, type, status, amount, deleted_at) VALUES
  (1, 1, 'invoice', 'viewed', 100.10, NULL),
  (2, 1, 'invoice', 'partial', 200.30, NULL),
  (3, 1, 'invoice', 'draft', 300, NULL),
  (4, 1, 'invoice', 'cancelled', 400, NULL),
  (5, 1, 'invoice', 'paid', 500, NULL),
  (6, 1, 'invoice', 'sent', 600, '2024-02-01'),
  (7, 1, 'bill', 'partial', 700, NULL),
  (8, 1, 'invoice-recurring', 'sent', 800, NULL),
  (9, 2, 'invoice', 'sent', 900, NULL),
  (10, 1, 'invoice', 'partial', 1000, NULL);
INSERT INTO ak_transactions (company_id, type, document_id, amount, currency_code, deleted_at)
VALUES
  (1, 'income', 1, 100.10, 'EUR', '2024-02-01'),
  (1, 'income', 2, 100.10, 'EUR', NULL),
  (1, 'income', 2, 50.10, 'EUR', NULL),
  (1, 'income', 5, 500, 'EUR', NULL),
  (1, 'expense', 7, 70, 'EUR', NULL),
  (1, 'income', 10, 100, 'USD', NULL);
