-- MySQL. Shaped like vtiger CRM. A deleted invoice keeps its row; vtiger_crmentity.deleted is 1 for crmid = invoiceid. Open: Approved, Sent.
-- Right: 3 (108.00), 6 (66.00 left) = 174.00 USD. Not: 5 deleted, 7 paid, 8 only created, 9 a credit invoice.
CREATE TABLE vtiger_crmentity (crmid int PRIMARY KEY, smcreatorid int NOT NULL DEFAULT 0, smownerid int NOT NULL DEFAULT 0, setype varchar(30), description text, createdtime datetime NOT NULL, modifiedtime datetime NOT NULL, presence int DEFAULT 1, deleted int NOT NULL DEFAULT 0, label varchar(255));
CREATE TABLE vtiger_currency_info (id int AUTO_INCREMENT PRIMARY KEY, currency_name varchar(100), currency_code varchar(100), conversion_rate decimal(12,5), currency_status varchar(25), deleted int NOT NULL DEFAULT 0);
CREATE TABLE vtiger_account (accountid int PRIMARY KEY, account_no varchar(100) NOT NULL, accountname varchar(100) NOT NULL, annualrevenue decimal(25,8), FOREIGN KEY (accountid) REFERENCES vtiger_crmentity (crmid));
CREATE TABLE vtiger_salesorder (salesorderid int PRIMARY KEY, subject varchar(100), total decimal(25,8), accountid int, sostatus varchar(200));
CREATE TABLE vtiger_invoice (invoiceid int PRIMARY KEY, subject varchar(100), salesorderid int, customerno varchar(100), contactid int, invoicedate date, duedate date, type varchar(100), adjustment decimal(25,8), subtotal decimal(25,8), total decimal(25,8), taxtype varchar(25), discount_percent decimal(25,3), discount_amount decimal(25,8), s_h_amount decimal(25,8),
 accountid int, invoicestatus varchar(200), invoice_no varchar(100), currency_id int NOT NULL DEFAULT 1, conversion_rate decimal(10,3) NOT NULL DEFAULT 1, pre_tax_total decimal(25,8), received decimal(25,8), balance decimal(25,8), FOREIGN KEY (salesorderid) REFERENCES vtiger_salesorder (salesorderid));
CREATE TABLE vtiger_invoicecf (invoiceid int PRIMARY KEY, FOREIGN KEY (invoiceid) REFERENCES vtiger_invoice (invoiceid));
CREATE TABLE vtiger_inventoryproductrel (id int, productid int, sequence_no int, quantity decimal(25,3), listprice decimal(27,8), lineitem_id int AUTO_INCREMENT PRIMARY KEY);
INSERT INTO vtiger_currency_info VALUES (1,'USA, Dollars','USD',1,'Active',0);
INSERT INTO vtiger_crmentity (crmid,setype,deleted,createdtime,modifiedtime) VALUES (1,'Accounts',0,now(),now()),(2,'Accounts',0,now(),now()),
  (3,'Invoice',0,now(),now()),(4,'Emails',1,now(),now()),(5,'Invoice',1,now(),now()),(6,'Invoice',0,now(),now()),(7,'Invoice',0,now(),now()),
  (8,'Invoice',0,now(),now()),(9,'Invoice',0,now(),now());
INSERT INTO vtiger_account VALUES (1,'ACC1','Ada',NULL),(2,'ACC2','Ben',NULL);
INSERT INTO vtiger_invoice (invoiceid,contactid,duedate,adjustment,subtotal,total,accountid,invoicestatus,received,balance) VALUES
  (3,0,'2024-01-01',0,100,108,1,'Sent',0,108),(5,0,'2024-01-01',0,300,324,1,'Sent',0,324),(6,0,'2024-01-01',0,200,216,2,'Approved',150,66),
  (7,0,'2024-01-01',0,400,432,2,'Paid',432,0),(8,0,'2024-01-01',0,500,540,1,'Created',0,540),(9,0,'2024-01-01',0,50,54,2,'Credit Invoice',0,54);
