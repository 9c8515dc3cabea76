#!/usr/bin/env bash
# The adapter of `billingctl charge run`: see docs/reference/client-suite.md. It is also its own charge
# script and look-up. It cancels with SIGHUP, and passes SIGTERM on.
set -u
export BILLINGCTL_ENDPOINTS=$BILLINGD_ENDPOINTS BILLINGCTL_LEDGER=$BILLINGD_LEDGER

# Prints the provider's response, a space and its status. Arguments: the path, and flags of curl.
call_provider() {
  curl -q -sS --max-time $((PROVIDER_TIMEOUT_MS / 1000)) -w ' %{http_code}' "$PROVIDER_URL$1" "${@:2}"
}

# Sets `fields` to those of a flat JSON object. A null is left out.
read_fields() {
  local rest=$1
  declare -gA fields=()
  while [[ $rest =~ \"([a-z_]+)\":\"?([^\",}]*)(.*) ]]; do
    [[ ${BASH_REMATCH[2]} == null ]] || fields[${BASH_REMATCH[1]}]=${BASH_REMATCH[2]}
    rest=${BASH_REMATCH[3]}
  done
}

# Prints the status of the payment in `fields`, without the end of the line.
print_status() {
  local id=${fields[id]} amount=${fields[amount_minor]-}
  case ${fields[status]} in
    succeeded) echo -n "charged $id${amount:+ amount_minor=$amount currency=${fields[currency]}}" ;;
    pending) echo -n "pending $id" ;;
    failed) echo -n "payment_failed $id no_funds retry=1s" ;;
    returned | refunded) echo -n "${fields[status]} $id back_$id amount_minor=$amount" ;;
    *) exit 1 ;;
  esac
}

send() {
  local body="{\"invoice_id\": \"$BILLING_INVOICE\", \"amount_minor\": $BILLING_AMOUNT_MINOR, \"reference\": \"$BILLING_REFERENCE\"}"
  answer=$(call_provider /charges --json "$body") || answer=failed
  read_fields "$answer"
  case $answer in
    *' 200') print_status ;;
    *'"payment_id"'*' 402') echo "payment_failed ${fields[payment_id]} ${fields[code]} retry=1s" ;;
    *' 402') echo "declined ${fields[code]} retry=1s" ;;
    failed | *' 5'??) echo no_answer ;;
    *) exit 1 ;;
  esac
}

look_up() {
  rest=$(call_provider "/payments?invoice_id=$BILLING_INVOICE" --fail) || exit
  [[ $rest != '{"payments":[]} 200' ]] || echo no_payment
  while [[ $rest =~ [[,](\{[^{}]*\})(.*) ]]; do
    rest=${BASH_REMATCH[2]}
    read_fields "${BASH_REMATCH[1]}"
    print_status
    echo " reference=${fields[reference]-} customer_id=${fields[customer_id]}"
  done
}

decimal() { printf '%s%d.%02d' "${1//[0-9]/}" $((${1#-} / 100)) $((${1#-} % 100)); }

charge() {
  local flags=()
  ((KEYS_HONOURED_MS == 0)) || flags+=(--keys-honoured "${KEYS_HONOURED_MS}ms")
  [[ -z $PROVIDER_NAME ]] || flags+=(--provider "$PROVIDER_NAME")
  [[ -z ${4-} ]] || flags+=(--at-most="$(decimal "$4")")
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
    send >"$BILLING_OUTCOME"
    ;;
  look-up) look_up >"$BILLING_OUTCOME" ;;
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
