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
collations='' checks='' # filled in by tikv-repair

cd "$(dirname "$0")"
mode=${1:-} client=${MYSQL:-mysql} folder=${FOLDER:-$(pwd)}
[ $# -eq 0 ] || shift
number='[0-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9]'

# send FILE ARGUMENTS… runs standard input in the database of a file.
send() {
  use="${1#./}"
  use="./${use%%.*}-use.txt"
  shift
  { [ ! -f "$use" ] || cat "$use"; cat; } | "$client" "$@" --comments
}

# each PATTERN ARGUMENTS… runs the files that match.
each() {
  pattern=$1
  shift
  for file in ./*$pattern; do
    [ -f "$file" ] || continue
    send "$file" "$@" < "$file" || { echo "load.sh: $file failed: nothing after it was loaded" >&2; exit 1; }
  done
}

# value QUERY ARGUMENTS… prints one value; nothing if the server does not know it.
value() {
  query=$1
  shift
  echo "$query" | "$client" "$@" -N -B 2> /dev/null || true
}

import() {
  for file in ./*-import.txt; do
    table=${file%-import.txt}
    for format in sql csv; do
      for rows in "$table".$number.$format; do
        [ -f "$rows" ] || continue
        path=$(printf %s "$folder/${table#./}" | sed "s/\\\\/\\\\\\\\/g; s/'/''/g; s/\\[/[[]/g")
        options="FORMAT 'sql'"
        [ $format = sql ] || options="FORMAT 'csv' WITH skip_rows=1"
        { cat "$file"; printf "FROM '%s.*.%s' %s;\n" "$path" $format "$options"; } | send "$file" "$@"
        break
      done
    done
  done
}

case $mode in
  mysql | lightning | import) ;;
  later) each '-later.txt' "$@" --force; exit ;;
  *) sed -n '2,/^set/s/^# \{0,1\}//p' load.sh >&2; exit 2 ;;
esac
have=$(value "SELECT variable_value FROM mysql.tidb WHERE variable_name='new_collation_enabled'" "$@")
if [ -n "$collations" ] && [ -n "$have" ] && [ "$have" != "$collations" ]; then
  echo "load.sh: the old cluster had new_collation_enabled = $collations, this one has $have: some rows" \
    "would not fit. Make the new cluster with new_collations_enabled_on_first_bootstrap = $collations" >&2
  exit 1
fi
if [ -n "$checks" ] && [ "$(value 'SELECT @@global.tidb_enable_check_constraint' "$@")" = 0 ]; then
  echo "load.sh: the tables have CHECK constraints, which this cluster ignores. First run:" \
    "SET GLOBAL tidb_enable_check_constraint = ON" >&2
  exit 1
fi
each '-schema-create.sql' "$@"
each '-sequence.txt' "$@"
each '-schema.sql' "$@"
case $mode in
  mysql)
    for file in ./*.$number.csv; do
      [ ! -f "$file" ] || { echo "load.sh: CSV needs lightning or import" >&2; exit 1; }
    done
    each ".$number.sql" "$@" ;;
  lightning) tidb-lightning --config "${CONFIG:?name the configuration of tidb-lightning}" -d . --no-schema ;;
  import) import "$@" ;;
esac
each '-schema-view.sql' "$@"
