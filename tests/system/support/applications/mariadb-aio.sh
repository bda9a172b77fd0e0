# MariaDB with native AIO, which it takes where io_uring is not allowed. The disks are slow, so writes stay queued for long.
# shellcheck shell=bash disable=SC2154,SC2034

. tests/system/support/applications/mariadb.sh
. tests/system/support/slow-disks.sh

service+=(--innodb-linux-aio=aio)
interface='Linux native AIO'

prepare_host() { limit_writes "$1" 100; }
