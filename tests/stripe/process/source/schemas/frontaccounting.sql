-- MySQL. Shaped like FrontAccounting. type: 10 invoice, 11 credit note, 12 payment, 13 delivery. Each type has its own numbers.
-- Owed: ov_amount + ov_gst + ov_freight + ov_freight_tax + ov_discount - alloc, in the debtor's currency.
-- Right: 1 (115.50 USD), 2 (60.00 EUR left). Not: 3 paid, 4 void, 5 due in 2099, and the documents of other types.
CREATE TABLE `0_debtors_master` (debtor_no int AUTO_INCREMENT PRIMARY KEY, name varchar(100) NOT NULL, curr_code char(3) NOT NULL, credit_status int NOT NULL DEFAULT 0, credit_limit float NOT NULL DEFAULT 1000, inactive tinyint(1) NOT NULL DEFAULT 0);
CREATE TABLE `0_debtor_trans` (trans_no int unsigned NOT NULL, type smallint unsigned NOT NULL, version tinyint unsigned NOT NULL DEFAULT 0, debtor_no int unsigned NOT NULL, branch_code int NOT NULL, tran_date date NOT NULL, due_date date NOT NULL, reference varchar(60) NOT NULL, tpe int NOT NULL DEFAULT 0, order_ int NOT NULL DEFAULT 0,
 ov_amount double NOT NULL, ov_gst double NOT NULL, ov_freight double NOT NULL, ov_freight_tax double NOT NULL, ov_discount double NOT NULL DEFAULT 0, alloc double NOT NULL, prep_amount double NOT NULL DEFAULT 0, rate double NOT NULL DEFAULT 1, ship_via int, payment_terms int, tax_included tinyint(1) NOT NULL DEFAULT 0, PRIMARY KEY (type, trans_no, debtor_no));
CREATE TABLE `0_cust_allocations` (id int AUTO_INCREMENT PRIMARY KEY, person_id int, amt double unsigned, date_alloc date NOT NULL, trans_no_from int, trans_type_from int, trans_no_to int, trans_type_to int);
CREATE TABLE `0_voided` (type int NOT NULL, id int NOT NULL, date_ date NOT NULL, memo_ tinytext NOT NULL, UNIQUE KEY (type, id));
INSERT INTO `0_debtors_master` (debtor_no,name,curr_code) VALUES (1,'Ada','USD'),(2,'Ben','EUR');
INSERT INTO `0_debtor_trans` (trans_no,type,debtor_no,branch_code,tran_date,due_date,reference,ov_amount,ov_gst,ov_freight,ov_freight_tax,alloc,rate) VALUES
  (1,10,1,1,'2024-01-01','2024-02-01','001/2024',100.1,4.9,10,0.5,0,1),(1,13,1,1,'2024-01-01','2024-01-01','001/2024',100.1,4.9,10,0.5,0,1),
  (2,10,2,2,'2024-01-02','2024-02-02','002/2024',200.2,9.8,0,0,150,1.1),(1,12,2,2,'2024-01-03','2024-01-03','001/2024',150,0,0,0,150,1.1),
  (3,10,1,1,'2024-01-03','2024-02-03','003/2024',300.3,14.7,0,0,315,1),(2,12,1,1,'2024-01-04','2024-01-04','002/2024',315,0,0,0,315,1),
  (4,10,1,1,'2024-01-04','2024-02-04','004/2024',400.4,19.6,0,0,0,1),(1,11,1,1,'2024-01-05','2024-01-05','001/2024',20.2,0.8,0,0,0,1),
  (5,10,2,2,'2024-01-05','2099-01-01','005/2024',500.5,24.5,0,0,0,1.1);
INSERT INTO `0_cust_allocations` (person_id,amt,date_alloc,trans_no_from,trans_type_from,trans_no_to,trans_type_to) VALUES
  (2,150,'2024-01-03',1,12,2,10),(1,315,'2024-01-04',2,12,3,10);
-- The delivery 1 is void, but the invoice 1 is not.
INSERT INTO `0_voided` VALUES (10,4,'2024-01-06','error'),(13,1,'2024-01-06','error');
