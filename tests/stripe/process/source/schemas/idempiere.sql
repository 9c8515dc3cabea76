-- Shaped like iDempiere. A credit memo has a positive total, and the bank collects paymentrule D.
CREATE TABLE c_currency (c_currency_id numeric(10) PRIMARY KEY, iso_code char(3));
CREATE TABLE c_doctype (c_doctype_id numeric(10) PRIMARY KEY, name text, docbasetype char(3));
CREATE TABLE c_paymentterm (c_paymentterm_id numeric(10) PRIMARY KEY, name text, netdays numeric(10));
CREATE TABLE c_bpartner (c_bpartner_id numeric(10) PRIMARY KEY, name text);
CREATE TABLE c_invoice (
  c_invoice_id numeric(10) PRIMARY KEY,
  c_bpartner_id numeric(10) REFERENCES c_bpartner,
  c_doctypetarget_id numeric(10) REFERENCES c_doctype,
  paymentrule char(1),
  grandtotal numeric,
  ispaid char(1),
  dateinvoiced timestamp,
  isactive char(1) DEFAULT 'Y',
  c_currency_id numeric(10) DEFAULT 100 REFERENCES c_currency,
  c_paymentterm_id numeric(10) DEFAULT 1000000 REFERENCES c_paymentterm,
  c_invoice_uu varchar(36) UNIQUE);
CREATE TABLE c_allocationline (
  c_invoice_id numeric(10) REFERENCES c_invoice,
  amount numeric,
  writeoffamt numeric DEFAULT 0,
  createdby numeric(10) DEFAULT 1000000);
INSERT INTO c_currency VALUES (100, 'USD');
INSERT INTO c_doctype VALUES (1000000, 'AR Invoice', 'ARI'), (1000001, 'AR Credit Memo', 'ARC');
INSERT INTO c_paymentterm VALUES (1000000, 'Net 30', 30), (1000001, 'Immediate', 0);
INSERT INTO c_bpartner VALUES (1000000, 'Alder'), (1000001, 'Birch');
INSERT INTO c_invoice VALUES
  (1000001, 1000000, 1000000, 'P', 50.50, 'Y', '2024-01-01'),
  (1000002, 1000000, 1000000, 'P', 100.00, 'N', '2024-01-02'),
  (1000003, 1000001, 1000000, 'P', 200.00, 'N', '2024-01-03'),
  (1000004, 1000001, 1000001, 'P', 300.00, 'N', '2024-01-04'),
  (1000005, 1000001, 1000000, 'D', 400.00, 'N', '2024-01-05'),
  (1000006, 1000001, 1000000, 'P', 500.00, 'N', current_date - 2);
UPDATE c_invoice SET c_paymentterm_id = 1000001 WHERE c_invoice_id = 1000003;
INSERT INTO c_allocationline VALUES (1000001, 50.50, 0), (1000002, 30.00, 5.00);
