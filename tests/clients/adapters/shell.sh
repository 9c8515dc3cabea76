#!/usr/bin/env bash
# The adapter of `billingctl charge run`: see docs/reference/client-suite.md. It is also its own charge
# script and look-up. It cancels with SIGHUP, and passes SIGTERM on.
set -u
export BILLINGCTL_ENDPOINTS=$BILLINGD_ENDPOINTS BILLINGCTL_LEDGER=$BILLINGD_LEDGER

# Calls the provider, and writes the outcome file. Arguments: the path, and flags of curl.
call_provider() {
  answer=$(curl -q -sS --max-time $((PROVIDER_TIMEOUT_MS / 1000)) -w ' %{http_code}' "$PROVIDER_URL$1" "${@:2}") || exit
  # Of a look-up's list, keep the payment that has succeeded, or else the one that runs.
  for status in succeeded pending; do
    best='\{[^{}]*"'$status'"[^{}]*\}'
    [[ $answer =~ $best ]] && answer="${BASH_REMATCH[0]} ${answer##* }"
  done
  [[ $answer =~ \"(id|code)\":\"([^\"]*) ]] && word=${BASH_REMATCH[2]}
  case $answer in
    *'"succeeded"'*' 200') echo "charged $word" ;;
    *'"pending"'*' 200') echo "pending $word" ;;
    *'"failed"'*' 200') echo "payment_failed $word no_funds retry=1s" ;;
    '{"payments":[]} 200') echo no_payment ;;
    *'"payment_id":"'*' 402')
      payment=${answer#*'"payment_id":"'}
      echo "payment_failed ${payment%%'"'*} $word retry=1s"
      ;;
    *' 402') echo "declined $word retry=1s" ;;
    *) exit 1 ;;
  esac >"$BILLING_OUTCOME"
}

decimal() { printf '%d.%02d' $(($1 / 100)) $(($1 % 100)); }

charge() {
  local flags=()
  ((KEYS_HONOURED_MS == 0)) || flags+=(--keys-honoured "${KEYS_HONOURED_MS}ms")
  [[ -z $PROVIDER_NAME ]] || flags+=(--provider "$PROVIDER_NAME")
  exec env --default-signal=HUP "$BILLINGCTL" charge run "$1" \
    --total "$(decimal "$2")" --currency EUR --customer cus_42 --invoice-version "$3" \
    --ttl "${TTL_MS}ms" --send-window "${SEND_WINDOW_MS}ms" --in-flight "${IN_FLIGHT_MS}ms" "${flags[@]}" \
    --sends-reference --look-up "${0@Q} look-up" -o json -- "$0" send </dev/null
}

print_reason() { if [[ $(cat) =~ \"reason\":\ ?\"([^\"]*) ]]; then echo "${BASH_REMATCH[1],,}"; else echo error; fi; }

burst() {
  local number reasons
  reasons=$(for ((number = 0; number < $2; number++)); do
    charge "$1-$number" "$3" 1 | print_reason &
  done)
  grep -vx paid <<<"$reasons" >&2
  echo "paid $(grep -cx paid <<<"$reasons")"
}

news() {
  local back=
  [[ $2 != returned && $2 != refunded ]] || back=back_$3
  printf '%s\n' invoice_id,status,payment_id,reference,amount,date,return_id \
    "$1,$2,$3,$4,$(decimal "$5"),$(date -u -d "@$(($6 / 1000))" +%FT%TZ),$back" >export.csv
  if "$BILLINGCTL" charge resolve --file export.csv --yes </dev/null >&2; then echo recorded; else echo error; fi
}

case ${1-} in
  send)
    trap '' TERM # A deployment lets the request finish.
    call_provider /charges --json \
      "{\"invoice_id\": \"$BILLING_INVOICE\", \"amount_minor\": $BILLING_AMOUNT_MINOR, \"reference\": \"$BILLING_REFERENCE\"}"
    ;;
  look-up) call_provider "/payments?reference=$BILLING_REFERENCE" ;;
  *)
    mkfifo "result-$$"
    trap 'kill -TERM %charge; wait; exit' TERM
    while read -r -a words; do
      case ${words[0]} in
        charge)
          wait
          print_reason <"result-$$" &
          charge "${words[@]:1}" >"result-$$" &
          ;;
        burst) burst "${words[@]:1}" ;;
        cancel) kill -HUP %charge ;;
        news) news "${words[@]:1}" ;;
      esac
    done
    wait
    ;;
esac
