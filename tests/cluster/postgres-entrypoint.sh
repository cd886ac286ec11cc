#!/usr/bin/env bash
# Starts Debian's PostgreSQL as the image "postgres" does: it creates $PGDATA once, and trusts only the local socket.
set -euo pipefail
as_user=(setpriv --reuid nobody --regid nogroup --clear-groups)
install -d -m 700 -o nobody "$PGDATA" /run/postgresql
[[ -e $PGDATA/PG_VERSION ]] ||
  "${as_user[@]}" bash -c 'initdb --username postgres --auth-local trust --auth-host scram-sha-256 --pwfile <(printenv POSTGRES_PASSWORD)'
exec "${as_user[@]}" postgres -h '*'
