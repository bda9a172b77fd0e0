# PostgreSQL with its default settings and page checksums, on the hosts of owned-service.sh.
# shellcheck shell=bash disable=SC2034

postgres_bin=$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1)
postgres_server=("$postgres_bin/postgres" -h 127.0.0.1 -k '')
postgres_login=(-h 127.0.0.1 -U postgres)
postgres_query=("$postgres_bin/psql" "${postgres_login[@]}" -XAtqc)

# create_postgres HOST DIRECTORY
create_postgres() { as_user postgres "$1" "$postgres_bin/initdb" --data-checksums --auth trust "$2"; }

postgres_answers() { on "$1" "$postgres_bin/pg_isready" -q "${postgres_login[@]}"; }

sql() { on "$1" "${postgres_query[@]}" "$2"; }

check_postgres() { on "$1" "$postgres_bin/pg_amcheck" "${postgres_login[@]}" --install-missing --heapallindexed postgres; }
