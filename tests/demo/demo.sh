#!/usr/bin/env bash
# The README on directories that real TiDB and TiKV left behind: a lost site, a rewind, and a damaged
# file. It fails if a result is wrong, or if it prints more than 120 lines.
set -euo pipefail
cd "$(dirname "$0")/../.."

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
bin=$PWD/bin/tikv-repair
# The flags of "make build": so that nothing is compiled twice.
CGO_ENABLED=0 go build -trimpath -buildvcs=false -o "$work/" ./tests/demo/unpack ./tests/demo/books
"$work/unpack" -pd bank-lost2-catching-up-1 "$work/lost" tidb-mistakes "$work/mistakes"
# The copies are not where TiKV ran: without this, each command would warn about their paths.
for cluster in lost mistakes; do
  sed -i.old "s#/srv/#$work/$cluster/#g" "$work/$cluster"/store?/last_tikv.toml
done

say() { printf '\n\033[1m%s\033[0m\n' "$*"; }

# run STATUS LINES ARGUMENT… runs the tool, and wants an exit status. It shows the lines that the
# sed script LINES prints.
run() {
  local want=$1 lines=$2 status=0
  shift 2
  echo "\$ tikv-repair $*"
  "$bin" "$@" 2>&1 | sed "s#$PWD/##g" > "$work/screen" || status=$?
  [[ $status == "$want" ]] || { cat "$work/screen"; exit 1; }
  sed -n "$lines" "$work/screen" | sed 's/^./  &/'
}

# pasted prints the arguments of the last command on the screen.
pasted() { sed -n 's/^ *tikv-repair //p' "$work/screen" | tail -n 1; }

# total TABLE EXPRESSION sums up an expression of awk over the rows of a table. $NF is the last column.
total() {
  "$bin" --quiet dump --at 18446744073709551615 --format csv --table "shop.$1" store? 2> /dev/null |
    awk -F, "NR > 1 { sum += $2 } END { print sum + 0 }"
}

# books fails unless the accounts of the bank add up, and match their indexes.
books() {
  "$bin" --quiet dump --at 18446744073709551615 store0 2> /dev/null > "$work/rows" || true
  "$work/books" < "$work/rows" | sed 's/^/  /'
}

# shellcheck disable=SC2016,SC2046 # a pasted command is split into words
play() {
  cd "$work/lost"
  say "1. A bank on TiKV has lost a site with two of its three stores. The books on the last store:"
  if books; then exit 1; fi

  say "2. check shows the choices, and prints the recommended command last."
  run 0 '/^Next/,$p' check pd store0
  [[ $(pasted) != *--force* ]]

  say "3. Paste that command. It shows the data loss, and asks for confirmation; here, --yes answers."
  run 0 '/^Recover /p; /^Data loss/,/deleted rows/p; /^Done/p' $(pasted) --yes
  say "The books now:"
  books

  say "4. Until TiKV starts, undo reverts the repair."
  run 0 '$p' undo --yes store0
  if books; then exit 1; fi

  cd "$work/mistakes"
  say "5. A shop on TiDB. Somebody has set all prices to 0, and dropped a table. Rewind to an earlier time."
  run 0 '/^Reset/,/^Transactions/p; /^Done/p' reset \
    --to-ts 2026-12-30T12:48:31.647Z --pd pd --yes store0 store1 store2
  [[ $(total items '$NF') == 125250 && $(total archive 1) == 500 ]]
  echo "  right: the prices add up to 125250, and shop.archive has 500 rows, as TiDB said at that time"

  say "6. A disk corrupts 64 bytes of an SST."
  "$bin" --quiet undo --yes store? > /dev/null
  printf '%064d' 0 | dd of=store0/db/000054.sst bs=1 seek=100 conv=notrunc 2> /dev/null
  run 1 '/^error/,/^$/p; /^Next/,$p' check pd store0 store1 store2
  run 0 '/^Recover/,/^Transactions/p; /^Done/p' $(pasted) --yes

  say "Your turn: bin/tikv-repair"
}

play | tee "$work/printed"
(($(wc -l < "$work/printed") <= 120))
