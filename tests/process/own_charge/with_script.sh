#!/bin/sh
# An application that charges with `billingctl charge run`. It is also its own charge script.
set -eu
if [ -n "${BILLING_OUTCOME:-}" ]; then
  id=$(curl -q --silent --fail "$PROVIDER_URL/charges" --json \
    "{\"invoice_id\": \"$BILLING_INVOICE\", \"amount_minor\": $BILLING_AMOUNT_MINOR}" | cut -d '"' -f 4)
  [ -z "$id" ] || echo "charged $id" >"$BILLING_OUTCOME"
  exit
fi
for invoice in "$@"; do
  "$BILLINGCTL" --endpoints "$BILLINGD_ENDPOINTS" charge run "$invoice" --total 49.00 --currency EUR \
    --customer cus_42 --ttl "${TTL_MS}ms" -- "$0" || true
done
