-- MySQL or MariaDB. Reduced from InvoicePlane 1.6. Owed: 1 (100.00 EUR) and 2 (50.00 of 200.00).
-- Not owed: 3 draft, 4 paid, 5 has the credit note 6, 7 is due later.
CREATE TABLE ip_settings (setting_id int PRIMARY KEY, setting_key varchar(50) NOT NULL,
  setting_value longtext NOT NULL) ENGINE = MyISAM;
CREATE TABLE ip_invoices (invoice_id int PRIMARY KEY, client_id int NOT NULL,
  invoice_status_id tinyint NOT NULL, invoice_date_due date NOT NULL,
  creditinvoice_parent_id int) ENGINE = MyISAM;
CREATE TABLE ip_invoice_amounts (invoice_amount_id int AUTO_INCREMENT PRIMARY KEY,
  invoice_id int NOT NULL, invoice_sign enum('1', '-1') NOT NULL, invoice_total decimal(20,2),
  invoice_paid decimal(20,2), invoice_balance decimal(20,2), KEY (invoice_id)) ENGINE = MyISAM;
CREATE TABLE ip_payments (payment_id int AUTO_INCREMENT PRIMARY KEY, invoice_id int NOT NULL,
  payment_date date NOT NULL, payment_amount decimal(20,2), payment_note longtext NOT NULL,
  KEY (invoice_id)) ENGINE = MyISAM;

INSERT INTO ip_settings VALUES (1, 'currency_symbol', 'E'), (2, 'currency_code', 'EUR');
INSERT INTO ip_invoices VALUES
  (1, 1, 2, '2024-01-01', NULL),
  (2, 1, 3, '2024-01-01', NULL),
  (3, 1, 1, '2024-01-01', NULL),
  (4, 1, 4, '2024-01-01', NULL),
  (5, 2, 2, '2024-01-01', NULL),
  (6, 2, 2, '2024-01-01', 5),
  (7, 2, 2, '2999-01-01', NULL);
INSERT INTO ip_invoice_amounts
  (invoice_id, invoice_sign, invoice_total, invoice_paid, invoice_balance)
VALUES
  (1, '1', 100, 0, 100), (2, '1', 200, 150, 50), (3, '1', 300, 0, 300), (4, '1', 400, 400, 0),
  (5, '1', 500, 0, 500), (6, '-1', -500, 0, -500), (7, '1', 700, 0, 700);
INSERT INTO ip_payments VALUES
  (1, 2, '2024-01-05', 150, 'payment intent ID: pi_deposit'), (2, 4, '2024-01-05', 400, '');

-- InvoicePlane creates MyISAM tables, which have no transactions. Run this on your database, too.
ALTER TABLE ip_settings ENGINE = InnoDB;
ALTER TABLE ip_invoices ENGINE = InnoDB;
ALTER TABLE ip_invoice_amounts ENGINE = InnoDB;
ALTER TABLE ip_payments ENGINE = InnoDB;
