#!/bin/sh
# Stands in for systemd's programs on a test machine whose files are below $ROOT. It runs the real
# units' commands. Under the names cp, mv and so on, it only adds the interruption.
set -eu
program=${0##*/}

# While $ROOT/interrupt exists, kills the caller before each step that it has not tried yet.
if [ -e "$ROOT/interrupt" ] && ! grep -qxF -e "$program $*" "$ROOT/interrupt"; then
    echo "$program $*" >>"$ROOT/interrupt"
    kill -KILL 0
fi
PATH=${PATH#*:}

unit_line() {
    sed -n "s/^$1=-\{0,1\}//p" "$ROOT/units/$unit.service"
}

load() {
    [ -e "$1" ] || return 0
    while read -r line; do
        case $line in [A-Z]*=*) export "${line?}" ;; esac
    done <"$1"
}

is_active() {
    [ -e "$ROOT/run/$unit.pid" ] && [ ! -e "$ROOT/run/$unit.code" ]
}

start() {
    ! is_active || return 0
    blocker=$(unit_line ConditionPathExists | tr -d '!')
    [ ! -e "$blocker" ] || return 0
    rm -f "$ROOT/run/$unit.code"
    : >"$ROOT/$unit.log"
    (
        eval "export $(unit_line Environment | tr '%\n' '- ')"
        for file in $(unit_line EnvironmentFile); do load "$file"; done
        # The time-out ends a service whose test was killed.
        exec setsid sh -c "timeout 900 $(unit_line ExecStart) & echo \$! >$ROOT/run/$unit.pid
            wait \$!; code=\$?
            $(unit_line ExecStopPost | tr -d +)
            echo \$code >$ROOT/run/$unit.code"
    ) >"$ROOT/$unit.log" 2>&1 </dev/null 9>&- &
    ready=' started |serving the API'
    if [ "$unit" = billingd ] && grep -qs '=join ' "$ROOT/run/billingd-first-start"; then
        ready=' joined: '
    fi
    until grep -qE "$ready" "$ROOT/$unit.log"; do
        [ ! -e "$ROOT/run/$unit.code" ] || return 1
        sleep 0.1
    done
}

stop() {
    ! is_active || kill "$(cat "$ROOT/run/$unit.pid")" || true
    while is_active; do sleep 0.1; done
}

show() {
    case $1 in
        ActiveState) if is_active; then echo active; else echo inactive; fi ;;
        ExecMainStatus) cat "$ROOT/run/$unit.code" ;;
        Environment) unit_line Environment | tr '%\n' '- ' ;;
        EnvironmentFiles) unit_line EnvironmentFile | sed 's/$/ (ignore_errors=no)/' ;;
        StatusText)
            load "$ROOT/etc/billingd/backup.env"
            if [ -n "$(billingctl cluster members -o name 2>/dev/null)" ]; then
                echo "node follows its leader"
            else
                echo "node waits for the other nodes"
            fi
            ;;
    esac
}

case $program in
    id) echo 0 ;;
    chown) ;;
    runuser) shift 3 && exec "$@" ;;
    journalctl) cat "$ROOT/billingd.log" ;;
    systemd-run)
        until [ "${1##*/}" = billing-worker ] && [ "$2" = "\$FLAGS" ]; do
            case $1 in
                Environment=*) eval "export ${1#*=}" ;;
                EnvironmentFile=-*) load "${1#*=-}" ;;
            esac
            shift
        done
        shift 2
        # shellcheck disable=SC2086 # systemd splits FLAGS into words too.
        exec billing-worker $FLAGS "$@"
        ;;
    systemctl)
        for word; do
            unit=${word%.service}
            [ -e "$ROOT/units/$unit.service" ] || continue
            case " $* " in
                *" show "*) show "$4" ;;
                *" start "* | *" enable --now "*) start ;;
                *" stop "*) stop ;;
                *" restart "*) stop && start ;;
            esac
        done
        ;;
    *) exec "$program" "$@" ;;
esac
