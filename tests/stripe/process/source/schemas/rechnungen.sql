-- PostgreSQL. Invented: German names, a wide table, no foreign keys.
-- Owed: 1 (119.00), 2 (138.00 left), 7 (59.50, dunned), 9 (89.00 after a credit) = 405.50 EUR.
-- Not: 3 and 4 paid, 5 cancelled, 6 due in 2099, 8 an offer.
CREATE TABLE kunden (id int PRIMARY KEY, name text, gruppe int, kreditlimit numeric(10,2));
CREATE TABLE artikel (id int PRIMARY KEY, lager int, preis numeric(10,2));
CREATE TABLE rechnungen (id int PRIMARY KEY, nummer text UNIQUE, kunde int, art char(2), zustand text,
  netto numeric(10,2), brutto numeric(10,2), storniert boolean, mahnstufe int, sprache char(2),
  bearbeiter_id int, notiz text, faellig date, bezahlt_am date, gedruckt boolean DEFAULT true,
  land char(2) DEFAULT 'DE', kurs numeric(8,4) DEFAULT 1, porto numeric(10,2) DEFAULT 0, anhang bytea, extra jsonb);
CREATE TABLE positionen (id serial PRIMARY KEY, rechnung_id int, menge int, summe numeric(10,2));
CREATE TABLE eingaenge (id serial PRIMARY KEY, beleg int NOT NULL, betrag numeric(10,2) NOT NULL,
  valuta date NOT NULL, zeichen text);
CREATE TABLE gutschriften (id serial PRIMARY KEY, bezug text, wert numeric(10,2));
INSERT INTO kunden VALUES (1, 'Ada', 1, 5000), (2, 'Ben', 2, 8000);
INSERT INTO artikel VALUES (1, 1, 100), (2, 1, 50), (3, 2, 300);
INSERT INTO rechnungen VALUES
  (1, 'RE-1', 1, 'RE', 'offen', 100, 119, false, 0, 'de', 11, NULL, '2024-01-01', NULL),
  (2, 'RE-2', 2, 'RE', 'offen', 200, 238, false, 0, 'en', 12, 'Teil 1 von 2', '2024-01-02', NULL),
  (3, 'RE-3', 1, 'RE', 'bezahlt', 300, 357, false, 0, 'de', 11, NULL, '2024-01-03', '2024-01-09'),
  (4, 'RE-4', 2, 'RE', 'bezahlt', 400, 476, false, 1, 'en', 12, 'per Post', '2024-01-04', '2024-02-09'),
  (5, 'RE-5', 1, 'RE', 'offen', 500, 595, true, 0, 'de', 11, NULL, '2024-01-05', NULL),
  (6, 'RE-6', 1, 'RE', 'offen', 600, 714, false, 0, 'de', 11, NULL, '2099-01-01', NULL),
  (7, 'RE-7', 2, 'RE', 'offen', 50, 59.50, false, 1, 'en', 11, NULL, '2024-01-07', NULL),
  (8, 'AN-8', 2, 'AN', 'offen', 800, 952, false, 0, 'en', 12, NULL, '2024-01-08', NULL),
  (9, 'RE-9', 1, 'RE', 'offen', 100, 119, false, 0, 'de', 12, NULL, '2024-01-09', NULL);
INSERT INTO positionen (rechnung_id, menge, summe) SELECT id, 1, brutto FROM rechnungen;
INSERT INTO eingaenge (beleg, betrag, valuta, zeichen) VALUES
  (2, 100, '2024-01-05', 'B-71'), (3, 357, '2024-01-09', 'B-72'), (4, 476, '2024-02-09', 'B-73');
INSERT INTO gutschriften (bezug, wert) VALUES ('RE-9', -30);
