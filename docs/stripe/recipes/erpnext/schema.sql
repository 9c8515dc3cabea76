-- MariaDB. Reduced from ERPNext. Oak Works is owed S-1 (100.00 EUR) and S-2 (50.00 of 200.00).
-- Not owed: S-3 draft, S-4 paid, S-5 return, S-6 cancelled, S-7 of another company.
CREATE TABLE `tabSales Invoice` (name varchar(140) PRIMARY KEY, customer varchar(140),
  docstatus smallint, status varchar(140), total decimal(21,9), grand_total decimal(21,9),
  outstanding_amount decimal(21,9), company varchar(140), currency varchar(140) DEFAULT 'EUR',
  party_account_currency varchar(140) DEFAULT 'EUR', due_date date DEFAULT '2024-01-01',
  rounded_total decimal(21,9) DEFAULT 0, base_grand_total decimal(21,9) DEFAULT 0,
  base_rounded_total decimal(21,9) DEFAULT 0);

INSERT INTO `tabSales Invoice`
  (name, customer, docstatus, status, total, grand_total, outstanding_amount, company)
VALUES
  ('S-1', 'Birch Tools Ltd', 1, 'Unpaid', 80, 100, 100, 'Oak Works'),
  ('S-2', 'Alder', 1, 'Overdue', 160, 200, 50, 'Oak Works'),
  ('S-3', 'Alder', 0, 'Draft', 240, 300, 300, 'Oak Works'),
  ('S-4', 'Alder', 1, 'Paid', 320, 400, 0, 'Oak Works'),
  ('S-5', 'Alder', 1, 'Return', -40, -50, -50, 'Oak Works'),
  ('S-6', 'Alder', 2, 'Cancelled', 480, 600, 600, 'Oak Works'),
  ('S-7', 'Alder', 1, 'Unpaid', 560, 700, 700, 'Elm Trading');

CREATE TABLE `tabPayment Entry` (name varchar(140) PRIMARY KEY, docstatus smallint,
  reference_no varchar(140));
CREATE TABLE `tabPayment Entry Reference` (parent varchar(140), reference_doctype varchar(140),
  reference_name varchar(140), allocated_amount decimal(21,9));
INSERT INTO `tabPayment Entry` VALUES ('P-1', 1, 'pi_deposit'), ('P-2', 2, 'pi_cancelled'),
  ('P-3', 1, '');
INSERT INTO `tabPayment Entry Reference` VALUES
  ('P-1', 'Sales Invoice', 'S-2', 150), ('P-2', 'Sales Invoice', 'S-2', 50),
  ('P-3', 'Sales Invoice', 'S-4', 400);
