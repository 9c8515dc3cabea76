-- PostgreSQL. Shaped like kivitendo. No status, and `invoice` has only the lines. Owed: amount - paid, unless storno, a credit note, or direct_debit.
-- Right: 1 (119.00), 2 (138.00 left) = 257.00 EUR. Not: 3 paid, 4 collected by the bank, 5 cancelled by 6, 7 a credit note.
CREATE TABLE currencies (id serial PRIMARY KEY, name text NOT NULL UNIQUE);
CREATE TABLE customer (id int PRIMARY KEY, name text NOT NULL, customernumber text, creditlimit numeric(15,5) DEFAULT 0, discount real, obsolete boolean DEFAULT false, direct_debit boolean DEFAULT false, currency_id int NOT NULL REFERENCES currencies);
CREATE TABLE chart (id int PRIMARY KEY, accno text, description text, link text);
CREATE TABLE ar (id int PRIMARY KEY, invnumber text NOT NULL, transdate date, gldate date, customer_id int REFERENCES customer, taxincluded boolean, amount numeric(15,5) NOT NULL DEFAULT 0, netamount numeric(15,5) NOT NULL DEFAULT 0, paid numeric(15,5) NOT NULL DEFAULT 0, datepaid date, duedate date, deliverydate date,
 invoice boolean DEFAULT false, shippingpoint text, notes text, ordnumber text, employee_id int, quonumber text, cusordnumber text, intnotes text, department_id int, shipvia text, itime timestamp DEFAULT now(), mtime timestamp, cp_id int, language_id int, payment_id int, delivery_customer_id int, delivery_vendor_id int,
 storno boolean DEFAULT false, taxzone_id int NOT NULL, shipto_id int, type text, dunning_config_id int, orddate date, quodate date, globalproject_id int, salesman_id int, marge_total numeric(15,5), marge_percent numeric(15,5), storno_id int REFERENCES ar, transaction_description text, donumber text, invnumber_for_credit_note text,
 direct_debit boolean DEFAULT false, delivery_term_id int, currency_id int NOT NULL REFERENCES currencies, tax_point date, billing_address_id int, qr_reference text, qr_unstructured_message text, qrbill_without_amount boolean DEFAULT false);
CREATE TABLE acc_trans (acc_trans_id bigserial PRIMARY KEY, trans_id int NOT NULL, chart_id int NOT NULL REFERENCES chart, amount numeric(15,5), transdate date, gldate date, source text, cleared boolean DEFAULT false, fx_transaction boolean DEFAULT false, memo text, taxkey int, chart_link text NOT NULL, tax_id int NOT NULL);
CREATE INDEX ON acc_trans (trans_id);
CREATE TABLE invoice (id serial PRIMARY KEY, trans_id int, parts_id int, description text, qty numeric(25,5), sellprice numeric(15,5), discount real, position int NOT NULL);
CREATE TABLE dunning (id serial PRIMARY KEY, trans_id int, dunning_id int, dunning_level int, transdate date, duedate date, fee numeric(15,5), interest numeric(15,5));
INSERT INTO currencies VALUES (1,'EUR');
INSERT INTO customer (id,name,direct_debit,currency_id) VALUES (400,'Ada',false,1),(401,'Ben',false,1),(402,'Cy',true,1);
INSERT INTO ar (id,customer_id,amount,netamount,paid,datepaid,type,storno,storno_id,direct_debit,salesman_id,shipvia,invnumber,duedate,taxzone_id,currency_id)
  SELECT *, 'R' || column1, '2024-01-01', 4, 1 FROM (VALUES
    (1,400,119,100,0,NULL::date,'invoice',false,NULL::int,false,301,'DHL'),(2,401,238,200,100,'2024-01-05',NULL,false,NULL,false,302,''),
    (3,400,357,300,357,'2024-01-06','invoice',false,NULL,false,301,'DHL'),(4,402,476,400,0,NULL,'invoice',false,NULL,true,302,''),
    (5,401,595,500,0,NULL,'invoice',true,NULL,false,301,'DHL'),(6,401,-595,-500,0,NULL,'invoice',true,5,false,302,''),
    (7,400,-59.5,-50,0,NULL,'credit_note',false,NULL,false,301,'')) AS v;
