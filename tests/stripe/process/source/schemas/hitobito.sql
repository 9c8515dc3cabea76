-- PostgreSQL. Shaped like hitobito. Each group is a seller; this is group 2. Open: issued, sent, partial, reminded. Owed: total less payments.
-- Right: 1 (60.00), 2 (45.00 left), 3 (120.00) = 225.00 CHF. Not: 4 paid, 5 draft, 6 of group 3, 7 due in 2099.
CREATE TABLE groups (id serial PRIMARY KEY, name varchar, type varchar, parent_id int);
CREATE TABLE people (id serial PRIMARY KEY, first_name varchar, last_name varchar, email varchar, primary_group_id int);
CREATE TABLE invoices (id serial PRIMARY KEY, title varchar NOT NULL, sequence_number varchar NOT NULL, state varchar NOT NULL DEFAULT 'draft', esr_number varchar NOT NULL, description text, recipient_email varchar, sent_at date, due_at date, group_id int NOT NULL, recipient_id int, recipient_type varchar, total numeric(12,2),
 created_at timestamp NOT NULL, updated_at timestamp NOT NULL, issued_at date, iban varchar, payment_purpose text, payment_slip varchar NOT NULL DEFAULT 'qr', creator_id int, currency varchar NOT NULL DEFAULT 'CHF', invoice_run_id bigint, reference varchar NOT NULL, hide_total boolean NOT NULL DEFAULT false,
 recipient_street varchar, recipient_zip_code varchar, recipient_town varchar, recipient_country varchar, recipient_company_name varchar, payee_name varchar, shipping_method varchar DEFAULT 'own');
CREATE TABLE invoice_items (id serial PRIMARY KEY, invoice_id int NOT NULL, description text, vat_rate numeric(5,2), unit_cost numeric(12,2), count int DEFAULT 1, type varchar NOT NULL DEFAULT 'InvoiceItem', cost numeric(12,2));
CREATE TABLE payments (id serial PRIMARY KEY, invoice_id int, amount numeric(12,2) NOT NULL, received_at date NOT NULL, reference varchar, transaction_identifier varchar UNIQUE, status varchar, transaction_xml text);
CREATE TABLE payment_reminders (id serial PRIMARY KEY, invoice_id int NOT NULL, due_at date NOT NULL, created_at timestamp NOT NULL, updated_at timestamp NOT NULL, title varchar, level int);
INSERT INTO groups VALUES (2,'Nord','Group::Section',NULL),(3,'Sued','Group::Section',NULL);
INSERT INTO people (id,first_name,last_name) VALUES (1,'Ada','Muster'),(2,'Ben','Muster'),(3,'Cy','Muster'),(9,'Kassier','Nord');
INSERT INTO invoices (id,state,due_at,group_id,recipient_id,total,recipient_type,creator_id,title,sequence_number,esr_number,reference,created_at,updated_at)
  SELECT id, state, due::date, seller, recipient, total, 'Person', 9, 'Beitrag', seller || '-' || id, '00 ' || id, 'R' || id, now(), now() FROM (VALUES
    (1,'sent','2024-01-01',2,1,60),(2,'partial','2024-01-01',2,2,85),(3,'reminded','2024-01-01',2,3,120),(4,'payed','2024-01-01',2,1,240),
    (5,'draft',NULL,2,2,60),(6,'sent','2024-01-01',3,3,60),(7,'issued','2099-01-01',2,1,60)) AS v (id, state, due, seller, recipient, total);
INSERT INTO invoice_items (invoice_id,unit_cost,cost) SELECT id, total, total FROM invoices;
INSERT INTO payments (invoice_id,amount,received_at,status) VALUES (2,40,'2024-01-02','xml_imported'),(4,240,'2024-01-03','manually_created');
INSERT INTO payment_reminders (invoice_id,due_at,created_at,updated_at,level) VALUES (3,'2024-02-01',now(),now(),1);
