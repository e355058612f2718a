#!/bin/bash
# Creates a database and a role for each service that needs one, a read-only role for the audit, and a role for the
# replica. The image's entry point runs this script when the volume is empty, and the health check runs it again
# to complete an interrupted run.
set -euo pipefail

finished=$PGDATA/plumbline-initialized
[ ! -e "$finished" ] || exit 0

# Passwords are passed as environment variables, because command lines are visible to all processes.
run() {
    psql --no-psqlrc --quiet --set=ON_ERROR_STOP=1 --username="${POSTGRES_USER:-postgres}" --dbname="$1"
}

for service in order inventory; do
    password="PLUMBLINE_${service^^}_PASSWORD"
    ROLE="plumbline_$service" PASSWORD="${!password}" run postgres <<'SQL'
\getenv role ROLE
\getenv password PASSWORD
SELECT format('CREATE ROLE %I LOGIN PASSWORD %L', :'role', :'password') WHERE to_regrole(:'role') IS NULL \gexec
SELECT format('CREATE DATABASE %1$I OWNER %1$I', :'role')
WHERE NOT EXISTS (SELECT FROM pg_database WHERE datname = :'role') \gexec
REVOKE ALL ON DATABASE :"role" FROM PUBLIC;
SQL
done

run postgres <<'SQL'
\getenv password PLUMBLINE_AUDIT_PASSWORD
SELECT format('CREATE ROLE plumbline_audit LOGIN PASSWORD %L', :'password')
WHERE to_regrole('plumbline_audit') IS NULL \gexec
ALTER ROLE plumbline_audit SET default_transaction_read_only = on;
GRANT pg_read_all_data TO plumbline_audit;
GRANT CONNECT ON DATABASE plumbline_order, plumbline_inventory TO plumbline_audit;
\getenv password PLUMBLINE_REPLICATOR_PASSWORD
SELECT format('CREATE ROLE plumbline_replicator LOGIN REPLICATION PASSWORD %L', :'password')
WHERE to_regrole('plumbline_replicator') IS NULL \gexec
SQL

for rule in 'host all all all scram-sha-256' 'host replication plumbline_replicator all scram-sha-256'; do
    grep -qxF "$rule" "$PGDATA/pg_hba.conf" || echo "$rule" >>"$PGDATA/pg_hba.conf"
done
run postgres <<<'SELECT pg_reload_conf()' >/dev/null
touch "$finished"
