# Gitea and its PostgreSQL in two containers of a Compose project. Each mounts only its own part of the directory.
# shellcheck shell=bash disable=SC2154,SC2034

. tests/system/support/applications/gitea.sh
. tests/system/support/postgres.sh

account=root
service=(podman-compose -p forge -f /etc/forge/compose.yaml up)
own_flags+=(--kill 'podman rm --force --ignore --time 0 forge_gitea_1 forge_database_1')
gitea_query=("${postgres_query[@]}")

configure_podman() {
  install -D -m 644 /dev/stdin /etc/containers/containers.conf <<END
[containers]
base_hosts_file = "none"
default_ulimits = []
keyring = false
log_driver = "k8s-file"
pids_limit = 0
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
[network]
network_backend = "netavark"
network_config_dir = "/run/networks"
END
  printf '[storage]\ndriver = "vfs"\nrunroot = "/run/containers"\ngraphroot = "/var/lib/containers"\n' >/etc/containers/storage.conf
}

# The image has little more than the accounts: its programs come from the host's /usr, so nothing is downloaded.
create_project() {
  install -D -m 644 /dev/stdin /etc/forge/compose.yaml <<END
services:
  database:
    image: localhost/base
    ports: ["127.0.0.1:5432:5432"]
    user: postgres
    command: [$postgres_bin/postgres, -h, 0.0.0.0, -k, /tmp, -D, /database]
    volumes: ["/usr:/usr:ro", "$directory/database:/database"]
  gitea:
    image: localhost/base
    ports: ["127.0.0.1:3000:3000"]
    user: git
    depends_on: [database]
    command: [/usr/local/bin/gitea, web, --config, /etc/gitea/app.ini]
    volumes: ["/usr:/usr:ro", "$directory/gitea:$data"]
END
  (cd / && tar -cf /etc/forge/base.tar --no-recursion bin lib* tmp etc etc/{passwd,group,gitea,gitea/app.ini})
}

create_data() {
  add_account git
  on "$1" chmod 755 "$directory"
  on "$1" install -d -o postgres -g postgres "$directory/database"
  create_postgres "$1" "$directory/database"
  on "$1" tee -a "$directory/database/pg_hba.conf" <<<'host all all all trust'
  create_gitea "$1" "$directory/gitea" 'DB_TYPE = postgres' 'HOST = database:5432' 'NAME = postgres' 'USER = postgres'
  # Gitea's commands run outside the containers, with the same settings.
  sed -i '$a 127.0.0.1 database' /etc/hosts
  configure_podman
  create_project
}

prepare_host() {
  # A host's network namespace outlasts its boots. The old rules would forward the ports to containers that are gone.
  on "$1" iptables-restore <<<$'*nat\nCOMMIT\n*filter\nCOMMIT'
  on "$1" ip link delete podman1 2>/dev/null || true
  link_gitea "$1" "$directory/gitea"
  on "$1" podman import -q /etc/forge/base.tar localhost/base >/dev/null
}

check() {
  check_postgres "$1"
  check_repository_and_rows "$1"
  check_search "$1"
}
