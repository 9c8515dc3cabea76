-- PostgreSQL. A typical Prisma application. Owed: plain (100.00 EUR) and part (50.00 of 200.00).
CREATE TYPE "InvoiceStatus" AS ENUM ('DRAFT', 'SENT', 'PARTIALLY_PAID', 'OVERDUE', 'PAID', 'VOID');
CREATE TABLE "Customer" (id text PRIMARY KEY, "stripeCustomerId" text);
CREATE TABLE "Invoice" (id text PRIMARY KEY, "customerId" text REFERENCES "Customer",
  status "InvoiceStatus", subtotal decimal(12,2), "totalAmount" decimal(12,2),
  "amountPaid" decimal(12,2), "deletedAt" timestamp(3), currency text DEFAULT 'EUR',
  "dueAt" timestamp(3) DEFAULT '2024-01-01', "updatedAt" timestamp(3) DEFAULT '2024-01-01');

INSERT INTO "Customer" VALUES ('ada', 'cus_NffrFeUfNV2Hib');
INSERT INTO "Invoice" VALUES
  ('plain', 'ada', 'SENT', 80, 100, 0, NULL),
  ('part', 'ada', 'OVERDUE', 160, 200, 150, NULL),
  ('erased', 'ada', 'SENT', 240, 300, 0, '2024-02-01'),
  ('draft', 'ada', 'DRAFT', 320, 400, 0, NULL),
  ('done', 'ada', 'PAID', 400, 500, 500, NULL);
