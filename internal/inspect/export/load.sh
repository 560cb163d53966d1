#!/bin/sh
# Loads the tables in this folder into a new cluster. The arguments after the first go to the client:
#
#   sh load.sh mysql -h HOST -P 4000 -u root          small tables
#   CONFIG=tidb-lightning.toml sh load.sh lightning -h HOST -P 4000 -u root
#   FOLDER=s3://BUCKET/PATH sh load.sh import -h HOST -P 4000 -u root
#   sh load.sh later -h HOST -P 4000 -u root          last: what not every cluster can run
#
# import lets TiDB read the files itself, from FOLDER: by default this path, on its own machine.
set -eu
collations='' checks='' sql_mode='' # filled in by tikv-repair

config=${CONFIG:-}
case $config in /*) ;; *) [ ! -f "$config" ] || config=$(pwd)/$config ;; esac
cd "$(dirname "$0")"
mode=${1:-} client=${MYSQL:-mysql} folder=${FOLDER:-$(pwd)}
[ $# -eq 0 ] || shift
number='[0-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9]'
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM

refuse() {
  echo "load.sh: $*" >&2
  exit 1
}

# failed NAME notes something that was not loaded. finish names all of them, and ends the script.
failed() { printf '  %s\n' "${1#./}" >> "$work/failed"; }
finish() {
  [ -f "$work/failed" ] || exit 0
  echo "load.sh: these failed, with the errors above. All else is loaded:" | cat - "$work/failed" >&2
  exit 1
}

# send FILE ARGUMENTS… runs standard input in the database of a file.
send() {
  use="${1#./}"
  use="./${use%%.*}-use.txt"
  shift
  { [ ! -f "$use" ] || cat "$use"; cat; } | "$client" "$@" --comments
}

# value QUERY ARGUMENTS… prints one value; nothing if the server does not know it.
value() {
  query=$1
  shift
  echo "$query" | "$client" "$@" -N -B 2> /dev/null || true
}

check_cluster() {
  have=$(value "SELECT variable_value FROM mysql.tidb WHERE variable_name='new_collation_enabled'" "$@")
  if [ -n "$collations" ] && [ -n "$have" ] && [ "$have" != "$collations" ]; then
    refuse "the old cluster had new_collation_enabled = $collations, this one has $have: some rows" \
      "would not fit. Make the new cluster with new_collations_enabled_on_first_bootstrap = $collations"
  fi
  if [ -n "$checks" ] && [ "$(value 'SELECT @@global.tidb_enable_check_constraint' "$@")" = 0 ]; then
    refuse "the tables have CHECK constraints, which this cluster ignores. First run:" \
      "SET GLOBAL tidb_enable_check_constraint = ON"
  fi
}

# Stops at the first error: if a table exists already, it must get no rows.
create_tables() {
  for file in ./*-schema-create.sql ./*-sequence.txt ./*-schema.sql; do
    [ -f "$file" ] && [ ! -f "${file%.sql}-view.sql" ] || continue
    send "$file" "$@" < "$file" || refuse "$file failed: nothing after it was loaded"
  done
}

# Loads the rows of each table, or sets them aside for run_lightning.
load_rows() {
  : > "$work/imported"
  for rows in ./*.$number.sql ./*.$number.csv; do
    [ -f "$rows" ] || continue
    table=${rows%.*.*} way=$mode
    [ ! -f "$table-client.txt" ] || way=mysql
    case $way in
      mysql) send "$rows" "$@" < "$rows" || failed "$rows" ;;
      lightning) link_for_lightning ;;
      import) grep -qxF "$table" "$work/imported" || import_table "$@" || failed "$table" ;;
    esac
  done
}

import_table() {
  printf '%s\n' "$table" >> "$work/imported"
  format=${rows##*.}
  path=$(printf %s "$folder/${table#./}" | sed "s/\\\\/\\\\\\\\/g; s/'/''/g; s/\\[/[[]/g")
  options="FORMAT 'sql'"
  [ "$format" = sql ] || options="FORMAT 'csv' WITH skip_rows=1"
  { cat "$table-import.txt"; printf "FROM '%s.*.%s' %s;\n" "$path" "$format" "$options"; } | send "$rows" "$@"
}

# Lightning gets folders with links to the rows alone: it would take a view for a table that is not
# empty. One run has one time zone, so there is a folder for each.
link_for_lightning() {
  zone=$(sed -n "s/^\/\*!40103 SET TIME_ZONE='\(.*\)'\*\/;$/\1/p" "$table-import.txt" | tail -n 1)
  run=$work/zone$(echo "$zone" | tr '/:+' ___)
  mkdir -p "$run/rows"
  echo "$zone" > "$run/name"
  ln -s "$(pwd)/$rows" "$run/rows/"
}

# configure ZONE prints the configuration of Lightning with the SQL mode of the dump, and this zone.
configure() {
  awk -v mode="sql-mode = \"$sql_mode\"" -v zone="time_zone = \"$1\"" '
    BEGIN { adds["[tidb]"] = mode; adds["[tidb.session-vars]"] = zone }
    { bare = $0; sub(/#.*/, "", bare); gsub(/^\357\273\277|[ \t\r"\047]/, "", bare) }
    bare ~ /^(tidb|session-vars)[.=]/ { unknown = 1 }
    bare !~ /^(sql-mode|time_zone)=/ { print }
    bare in adds { print adds[bare]; delete adds[bare] }
    END { for (section in adds) print section "\n" adds[section]; exit unknown }' "$config"
}

run_lightning() {
  for run in "$work"/zone*; do
    [ -d "$run" ] || continue
    configure "$(cat "$run/name")" > "$run/config.toml"
    if ! tidb-lightning --config "$run/config.toml" -d "$run/rows" --no-schema; then
      trap - EXIT # its checkpoints need the same folder
      failed "tidb-lightning --config $run/config.toml -d $run/rows --no-schema"
    fi
  done
}

# The server has computed the generated columns again, perhaps in another zone than their writers.
check_generated() {
  for check in ./*-check.txt; do
    [ ! -f "$check" ] || send "$check" "$@" < "$check" || failed "$check"
  done
}

# A view fails until the views that it reads exist. So this tries the failed ones again, as long as
# a round creates any. The file of a view drops its placeholder table. Creating that table first
# makes sure that no other table is dropped.
create_views() {
  printf '%s\n' ./*-schema-view.sql > "$work/left"
  : > "$work/tried"
  until [ "$(cat "$work/left")" = "$(cat "$work/tried")" ]; do
    mv "$work/left" "$work/tried"
    while IFS= read -r view; do
      [ -f "$view" ] || continue
      cat "${view%-view.sql}.sql" "$view" | send "$view" "$@" >&2 || printf '%s\n' "$view"
    done < "$work/tried" > "$work/left" 2> "$work/errors"
  done
  cat "$work/errors" >&2
  while IFS= read -r view; do failed "$view"; done < "$work/left"
}

case $mode in
  mysql)
    for file in ./*.$number.csv; do
      [ ! -f "$file" ] || refuse "CSV needs lightning or import"
    done ;;
  lightning)
    [ -f "$config" ] || refuse "name the configuration of tidb-lightning with CONFIG=FILE"
    command -v tidb-lightning > /dev/null || refuse "tidb-lightning is not in PATH"
    configure UTC > /dev/null ||
      refuse "cannot set the time zone and SQL mode: write [tidb] and [tidb.session-vars] as sections in $config" ;;
  import) ;;
  later)
    for file in ./*-later.txt; do
      [ -f "$file" ] || continue
      # With --force, the client ends with 0 after an error.
      send "$file" "$@" --force < "$file" 2> "$work/errors" && ! grep -q '^ERROR' "$work/errors" || failed "$file"
      cat "$work/errors" >&2
    done
    finish ;;
  *) sed -n '2,/^set/s/^# \{0,1\}//p' load.sh >&2; exit 2 ;;
esac
check_cluster "$@"
[ ! -f warnings.txt ] || cat warnings.txt >&2
create_tables "$@"
load_rows "$@"
run_lightning
check_generated "$@"
create_views "$@"
finish
