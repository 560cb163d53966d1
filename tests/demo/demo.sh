#!/usr/bin/env bash
# The README on directories that real, killed TiKVs left behind: a lost site, a damaged file, and a
# rewind. It fails if a result is wrong, or if it prints more than 120 lines.
set -euo pipefail
cd "$(dirname "$0")/../.."

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
bin=$PWD/bin/tikv-repair
# The flags of "make build": so that nothing is compiled twice.
CGO_ENABLED=0 go build -trimpath -buildvcs=false -o "$work/" ./tests/demo/unpack ./tests/demo/books
"$work/unpack" -pd bank-lost3-both-lag-6 "$work/bank"
"$work/unpack" single-levels "$work/shop"
# The copies are not where TiKV ran: without this, each command would warn about their paths.
sed -i.old "s#/srv/tikv/bank#$work/bank#g" "$work"/bank/store?/last_tikv.toml
sed -i.old "s#/srv/tikv/single-levels/tikv0#$work/shop/data#g" "$work/shop/data/last_tikv.toml"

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

books() { "$bin" --quiet dump --at 18446744073709551615 store? | "$work/books" | sed 's/^/  /'; }

# rows T compares the rows at the newest time with those that the live cluster answered at T.
rows() {
  "$bin" --quiet dump --at 18446744073709551615 data | cmp - "expect/$1.tsv"
  echo "  right: $(wc -l < "expect/$1.tsv") rows, byte for byte what the live cluster answered"
}

# shellcheck disable=SC2046 # a pasted command is split into words
play() {
  cd "$work/bank"
  say "1. A bank with 960,000 in its accounts has lost a site: three of its five stores. Its books:"
  if books; then exit 1; fi

  say "2. check says what is wrong, and ends with the next command."
  run 0 '/^Next/,$p' check pd store0 store1

  say "3. Paste that command. It shows what is lost, and asks; here, --yes answers."
  run 0 '/^Recover/,/^Plan:/p; /^Done/p' $(pasted) --yes
  say "The books now:"
  books

  say "4. Until TiKV starts, undo takes the repair back."
  run 0 '$p' undo --yes store0 store1
  if books; then exit 1; fi

  cd "$work/shop"
  say "5. Another cluster. Its disk has changed 64 bytes of an SST."
  printf '%064d' 0 | dd of=data/db/000165.sst bs=1 seek=100 conv=notrunc 2> /dev/null
  run 1 '/^error/,/^$/p; /^Next/,$p' check data
  run 0 '/^Mend/,/^Plan:/p; /^Done/p' $(pasted) --yes

  say "6. A bad release has changed rows. Go back to a time before it."
  run 0 '/^Reset/,/^Transactions/p; /^Done/p' reset --to-ts 2026-11-21T04:47:58.011Z \
    --safe-point 470610469000000000 --yes data
  rows 470610471291715601

  say "Your turn: bin/tikv-repair"
}

play | tee "$work/printed"
(($(wc -l < "$work/printed") <= 120))
