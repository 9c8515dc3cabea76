-- Shaped like Dolibarr. fk_statut: 1 validated, 2 closed. The bank collects fk_mode_reglement 3.
-- A payment sets paye and date_closing. Only the nightly export sets `exported`.
CREATE TABLE llx_societe (rowid int PRIMARY KEY, nom varchar(128));
CREATE TABLE llx_c_paiement (id int PRIMARY KEY, code varchar(6), libelle varchar(128));
CREATE TABLE llx_facture (rowid int PRIMARY KEY, fk_soc int, fk_statut smallint, paye smallint,
  date_closing datetime, exported smallint, fk_mode_reglement int, total_ttc double(24,8),
  date_lim_reglement date DEFAULT '2024-01-01', FOREIGN KEY (fk_soc) REFERENCES llx_societe (rowid));
CREATE TABLE llx_societe_remise_except (rowid int PRIMARY KEY, fk_facture int, amount_ttc double(24,8),
  FOREIGN KEY (fk_facture) REFERENCES llx_facture (rowid));
INSERT INTO llx_societe VALUES (1, 'Alder'), (2, 'Birch');
INSERT INTO llx_c_paiement VALUES (2, 'VIR', 'Transfer'), (3, 'PRE', 'Debit order');
INSERT INTO llx_facture (rowid, fk_soc, fk_statut, paye, date_closing, exported, fk_mode_reglement, total_ttc) VALUES
  (1, 1, 2, 1, '2024-02-01 10:00:00', 1, 2, 50), (2, 2, 2, 1, '2024-02-02 10:00:00', 1, 3, 70),
  (3, 1, 1, 0, NULL, 0, 2, 120), (4, 2, 1, 0, NULL, 0, NULL, 60), (5, 2, 1, 0, NULL, 0, 3, 80);
INSERT INTO llx_societe_remise_except VALUES (1, 3, 30);
