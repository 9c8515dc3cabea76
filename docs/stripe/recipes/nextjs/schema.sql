-- PostgreSQL. Reduced from the dashboard of the Next.js course. Owed: 142.50 and 7.25 USD.
CREATE TABLE invoices (id uuid PRIMARY KEY, customer_id uuid DEFAULT gen_random_uuid(), amount int,
  status varchar(255), date date);

INSERT INTO invoices (id, amount, status, date) VALUES
  ('00000000-0000-4000-8000-00000000000a', 14250, 'pending', '2024-03-01'),
  ('00000000-0000-4000-8000-00000000000b', 725, 'pending', '2024-04-01'),
  ('00000000-0000-4000-8000-00000000000c', 9900, 'paid', '2024-02-01');
