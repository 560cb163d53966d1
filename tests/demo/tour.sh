#!/usr/bin/env bash
# A test of the main jobs on directories that real, killed TiKVs left behind. A bank that has lost three of five stores: one command. One
# store: look, preview, rewind, proof, undo. A fleet: collect, plan, apply, proof, release.
set -euo pipefail
cd "$(dirname "$0")/../.."

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# The flags of "make build": so that nothing is compiled twice.
CGO_ENABLED=0 go run -trimpath -buildvcs=false ./tests/demo/unpack single-levels "$work" multi5-lost3 "$work/fleet"
CGO_ENABLED=0 go run -trimpath -buildvcs=false ./tests/demo/unpack -pd bank-lost3-both-lag-6 "$work/bank"
CGO_ENABLED=0 go build -trimpath -buildvcs=false -o "$work/books" ./tests/demo/books
store=$work/data
stores=("$store")
expect=$work/expect
bin=$PWD/bin/tikv-repair
cd "$work" # a rewind saves its deleted rows here

# Timestamps of the fixture: what clients read at each of them was recorded while the cluster was alive.
t=470610471291715601
end=470610472117469188

say() { printf '\n\033[1m%s\033[0m\n' "$*"; }
run() {
  printf '$ tikv-repair %s\n' "${*//$work/…}"
  "$bin" "$@" 2>&1 | sed "s#$work#…#g"
}
same() { # same FILE TS WHAT: rows at TS are those that the cluster answered with at FILE's timestamp
  "$bin" --quiet dump --at "$2" "${stores[@]}" > "$work/rows" 2> "$work/talk" || { cat "$work/talk"; exit 1; }
  cmp "$work/rows" "$expect/$1.tsv"
  printf '  %s: %s rows, byte for byte what the live cluster answered.\n' "$3" "$(wc -l < "$work/rows")"
}

# The copy is not where TiKV ran: without this, each command would warn about its paths.
sed -i.old "s#/srv/tikv/bank#$work/bank#g" "$work"/bank/store?/last_tikv.toml
books() { "$bin" --quiet dump --at 18446744073709551615 "$work"/bank/store? | "$work/books" | sed 's/^/  /'; }

say "A bank with 960,000 in its accounts has lost three of its five stores. What is on the other two?"
if books; then exit 1; fi
say "One command finds the newest time at which every transfer is whole, and returns to it."
run recover --failed-stores 3,10,11 --to-ts consistent --pd "$work/bank/pd" --yes --quiet "$work"/bank/store? |
  sed '/^To go back/,$d'
say "The books now:"
books

say "1. A TiKV store. The server was killed (SIGKILL) under load; its last writes are still in the log."
run inspect "$store"

say "2. Can its rows be read, as a client would have read them at an earlier time? Nothing is written for that."
same $t $t "at $t"
same $end $end "at the end"

say "3. Someone ran a bad release. What would going back cost? A dry run writes nothing."
run reset --to-ts $t --safe-point 470610469000000000 --dry-run "$store"

say "4. Go back."
run reset --to-ts $t --safe-point 470610469000000000 --yes --quiet "$store"

say "5. The proof: every record of every file is looked at again, and the rows are compared with the recording."
run verify --to-ts $t "$store"
same $t $t "at $t"
same $t 18446744073709551615 "with the newest timestamp there is"

say "6. It was the wrong time after all. Take it back: nothing has been deleted."
run undo --yes "$store"
same $end $end "at the end, again"
run status "$store"

say "7. What remains are the undo files. Dropping them frees the space."
run discard --yes "$store"

fleet=$work/fleet
# Timestamp of the fixture shortly before the first store was lost.
t=470610641898176515
say "8. Another cluster, five stores, three replicas of each region. Stores 1, 5 and 9 are gone for good (the ids are PD's: inspect
   reads them from its directory). On the two that are left, most regions have one replica of three."
run collect --quiet "$fleet/store0" -o "$fleet/0.report"
run collect --quiet "$fleet/store1" -o "$fleet/1.report"

say "9. What can be kept? One plan for all stores, with a reason for each region. The stores are not touched."
planned=(plan --quiet "$fleet/0.report" "$fleet/1.report" --failed-stores 1,5,9 -o "$fleet/plan")
for round in 1 2 3 4 5; do # the stores answer the questions of the plan, until its loss is checked
  [[ $("$bin" "${planned[@]}" 2>&1) == *'not checked yet'* ]] || break
  for i in 0 1; do
    "$bin" collect --quiet --answer "$fleet/plan" "$fleet/store$i" -o "$fleet/$i.answers-$round" 2> /dev/null
    [[ ! -e $fleet/$i.answers-$round ]] || planned+=("$fleet/$i.answers-$round")
  done
done
echo "  The plan had questions. Each store has answered them: collect --answer PLAN DIR -o FILE"
run "${planned[@]}"

say "10. Each store does its part and stays locked: one that starts too early would bring back what the others gave up."
run apply --quiet --yes --plan "$fleet/plan" "$fleet/store0"
run apply --quiet --yes --plan "$fleet/plan" "$fleet/store1"

say "11. The proof, on both stores; and the rows, as of a time before the first store was lost."
run verify --quiet --plan "$fleet/plan" "$fleet/store0" "$fleet/store1"
stores=("$fleet/store0" "$fleet/store1")
expect=$fleet/expect
same $t $t "at $t"

say "12. All stores are done: now they may start, after the steps for PD."
run release --quiet --yes --plan "$fleet/plan" "$fleet/store0" "$fleet/store1"
say "Those are the main jobs. Your turn: bin/tikv-repair help"
