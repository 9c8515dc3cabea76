#!/bin/sh
# An application that charges with `billingctl charge run`. It is also its own charge script and look-up.
set -eu
case $1 in
--charge)
  id=$(curl -q --silent --fail "$PROVIDER_URL/charges" --json "{\"invoice_id\": \"$BILLING_INVOICE\",
    \"amount_minor\": $BILLING_AMOUNT_MINOR, \"reference\": \"$BILLING_REFERENCE\"}" | cut -d '"' -f 4)
  [ -z "$id" ] || echo "charged $id" >"$BILLING_OUTCOME"
  ;;
--look-up)
  answer=$(curl -q --silent --fail "$PROVIDER_URL/payments?reference=$BILLING_REFERENCE")
  case $answer in
  '{"payments":[]}') echo no_payment ;;
  *'"succeeded"'*) echo "charged $(echo "$answer" | cut -d '"' -f 6)" ;;
  esac >"$BILLING_OUTCOME"
  ;;
*)
  for invoice in "$@"; do
    "$BILLINGCTL" --endpoints "$BILLINGD_ENDPOINTS" --ledger "$BILLINGD_LEDGER" \
        charge run "$invoice" --total 49.00 --currency EUR \
      --customer cus_42 --ttl "${TTL_MS}ms" --sends-reference --in-flight 5m --look-up "'$0' --look-up" \
      -- "$0" --charge || true
  done
  ;;
esac
