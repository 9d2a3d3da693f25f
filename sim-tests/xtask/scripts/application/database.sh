#!/bin/sh
# PostgreSQL with its data on the volume at /data. The password of the user postgres is in DATABASE_PASSWORD.
set -eu
data=/data/postgres
if [ "$(id -u)" = 0 ]; then
    # One server at a time, also while the pod of a lost worker still runs.
    exec 9>/data/lock
    flock 9
    chown postgres:postgres /data
    exec setpriv --reuid=postgres --regid=postgres --clear-groups "$0"
fi
PATH=$(echo /usr/lib/postgresql/*/bin):$PATH
if [ ! -d "$data" ]; then
    rm -rf "$data.new"
    echo "$DATABASE_PASSWORD" >/tmp/password
    initdb --username=postgres --pwfile=/tmp/password --auth=scram-sha-256 --encoding=UTF8 --locale=C.UTF-8 "$data.new"
    rm /tmp/password
    echo 'host all all all scram-sha-256' >>"$data.new/pg_hba.conf"
    mv "$data.new" "$data"
fi
exec postgres -D "$data" -c listen_addresses='*' -c unix_socket_directories=/tmp -c jit=off
