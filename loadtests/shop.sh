# Functions that measure the shop under load, and PostgreSQL alone on the same servers. Sourced by the benchmark
# scripts, with the repository as the working directory. `round` must be set during a measurement. `PLUMBLINE` names
# another binary than that of the default build.
name=${0##*/}
for tool in jq pgbench psql; do
    command -v $tool >/dev/null || PATH=$(echo /usr/lib/postgresql/*/bin | cut -d' ' -f1):$PATH
    command -v $tool >/dev/null || { echo "$name: $tool is not installed; on Debian: apt-get install $tool" >&2; exit 1; }
done
data=$(mktemp -d "/var/tmp/plumbline-$name.XXXXXX")
chmod 755 "$data"
trap 'shop down >/dev/null 2>&1 || true; rm -rf "$data"' EXIT

shop() { "${PLUMBLINE:-./plumbline}" --data-dir "$data/shop" "$@"; }
start_new_shop() { rm -rf "$data/shop" "$data"/url-*; shop up -d --port-offset 2500 >/dev/null; }
pids() { shop status --json | jq -r '.[] | select(.part | startswith("'"$1"'")) | .pid'; }
record() { echo "$1 $2" >>"$data/runs"; printf 'round %s  %-22s %8.0f/s%s\n' "$round" "$1" "$2" "${3:-}"; }

# Measures the orders that a new shop decides per second under maximum load, and records them under the name $1. The
# other arguments are passed to the load. `strategy` sets the lock strategy.
saturate() {
    local run=$1 summary
    shift
    load() { shop load synthetic --saturate --connections 1024 "$@" --json; }
    start_new_shop
    [ -z "${strategy:-}" ] || shop settings set inventory.locks.strategy "$strategy" >/dev/null
    load "$@" --for 5 >/dev/null # warm-up: Kafka's JIT compiler and all caches
    summary=$(load "$@" --for "$seconds")
    record "$run" "$(jq .settled.decided_per_second <<<"$summary")" "$(jq -r '"  (accepted \(.acknowledged_per_second | round))"' <<<"$summary")"
    audit
    shop down >/dev/null
}

# Runs a query in the database of a running service ($1). The service's URL is read from its environment, because its
# role may create tables, and is kept for when the service has stopped.
query() { psql -qAtX "$(url "$1")" -c "$2"; }
url() {
    local kept="$data/url-$1"
    [ -s "$kept" ] || tr '\0' '\n' <"/proc/$(pids "$1")/environ" | sed -n 's/^PLUMBLINE_DATABASE_URL=//p' >"$kept"
    cat "$kept"
}

# Waits up to three minutes until a query ($2) returns $3 from the database of a service ($1).
wait_for_result() {
    local answer
    for _ in $(seq 180); do
        answer=$(query "$1" "$2")
        [ "$answer" != "$3" ] || return 0
        sleep 1
    done
    echo "$name: timed out: $2 returns $answer, expected $3" >&2
    exit 1
}

# Measures the orders per second that inventory decides alone, and records them under the name $1. The orders wait in
# Kafka, and no other service runs. The other arguments are passed to the load. The first and the last tenth are left
# out, as inventory starts up and runs out of orders there. `strategy` sets the lock strategy.
drain() {
    local run=$1 placed begin
    shift
    start_new_shop
    [ -z "${strategy:-}" ] || shop settings set inventory.locks.strategy "$strategy" >/dev/null
    place() { shop load synthetic --saturate --connections 256 "$@" --json >/dev/null; }
    place "$@" --for 5
    url order >/dev/null && url inventory >/dev/null
    # Orders that are still pending at the end are the purpose of this load.
    place "$@" --for "$seconds" --settle 1 2>/dev/null &
    sleep 2
    shop kill inventory >/dev/null
    wait $! || true
    wait_for_result order 'SELECT count(*) FROM outbox' 0
    shop kill order >/dev/null && shop kill recommendation >/dev/null
    placed=$(query order 'SELECT count(*) FROM orders')
    begin=$(query inventory "SELECT now()")
    shop restart inventory >/dev/null
    wait_for_result inventory 'SELECT count(*) FROM reservations' "$placed"
    record "$run" "$(query inventory "SELECT 0.8 * count(*) / extract(epoch FROM percentile_disc(0.9) WITHIN GROUP (ORDER BY
        decided_at) - percentile_disc(0.1) WITHIN GROUP (ORDER BY decided_at)) FROM reservations WHERE decided_at > '$begin'")"
    shop restart order >/dev/null && shop restart recommendation >/dev/null
    audit
    shop down >/dev/null
}

# Exits if the audit finds a violation.
audit() { shop audit >"$data/audit" || { cat "$data/audit"; exit 1; }; }

# Measures the transactions per second of pgbench with 32 clients in the database of a service ($1), while no service
# runs. Runs $2 once first, then $3 repeatedly.
alone() {
    local url rate
    start_new_shop
    url=$(url "$1")
    shop kill order >/dev/null && shop kill inventory >/dev/null && shop kill recommendation >/dev/null
    psql -q "$url" -f "loadtests/pgbench/$2"
    rate=$(pgbench -n -M prepared -f "loadtests/pgbench/$3" -c 32 -j 2 -T "$seconds" "$url" 2>/dev/null |
        sed -n 's/^tps = \([0-9.]*\).*/\1/p')
    record pgbench "$rate"
    shop down >/dev/null
}

median() { awk -v run="$1" '$1 == run { print $2 }' "$data/runs" | sort -g | awk '{ v[NR] = $1 } END { print v[int((NR + 1) / 2)] }'; }
