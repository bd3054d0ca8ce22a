#!/bin/sh
# gitea.sh PROGRAM: starts Gitea at PORT, on the database of the PG variables.
set -e
HOME=$(mktemp -d)
cat >"$HOME/app.ini" <<INI
WORK_PATH = $HOME
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = $PORT
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = postgres
HOST = $PGHOST:$PGPORT
NAME = $PGDATABASE
USER = postgres
[security]
INSTALL_LOCK = true
[indexer]
ISSUE_INDEXER_TYPE = db
[cron.update_checker]
ENABLED = false
INI
set -- "$1" --config "$HOME/app.ini"
# Gitea refuses to run as root.
if [ "$(id -u)" = 0 ]; then
  chown -R nobody "$HOME"
  set -- env USER=nobody setpriv --reuid nobody --regid nogroup --clear-groups "$@"
fi
"$@" migrate
"$@" admin user create --username ann --password only-a-test --email ann@example.com --must-change-password=false
exec "$@" web
