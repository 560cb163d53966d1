# The steps of a repair for any way to reach machines. kubernetes/repair.sh and tiup/repair.sh source this file. They set:
#   stores, lost   names of the stores that are left; ids or addresses of those that are lost for ever
#   pds            names of all PD members that are left
#   files, data    directories on each machine: for small files, and of TiKV; of PD: pddata
#   on NAME COMMAND…, put NAME FILE REMOTE, get NAME REMOTE FILE     NAME is a store or a PD member
tool=${TOOL:-/usr/local/bin/tikv-repair} # on this machine
work=${WORK:-work}                       # on this machine: reports, plan, results

repair() { on "$1" "$files/tikv-repair" "${@:2}" ${FLAGS-}; }

# reach NAME… ends the script unless each machine runs a command. tiup reports success for a name
# that matches no host, and repeats the command: so the answer is not a part of the command.
reach() {
  local name answer
  for name; do
    answer=$(on "$name" printf %s-%s is here < /dev/null) && [[ $answer == *is-here* ]] && continue
    printf '%s\n' "$answer" "cannot begin: ${name#pd@} does not answer" \
      "  next: check the machine, and its name in STORES or PD. Write a host without a port" >&2
    exit 1
  done
}

decide() {
  local answers=("$work"/*.answers)
  [[ -e ${answers[0]} ]] || answers=()
  "$tool" plan "$work"/*.report "${answers[@]}" "$@" ${lost:+"--failed-stores=${lost// /,}"} \
    ${TO_TS:+"--to-ts=$TO_TS"} -o "$work/plan.json"
}

release() { # after all stores are done
  cat "$work"/*.result > "$work/all.results"
  for name in $stores; do
    put "$name" "$work/all.results" "$files/all.results"
    repair "$name" release --plan "$files/plan.json" --yes "$data" "$files/all.results"
  done | awk '/^1\. / { n++ } n < 2 || /^Released/' # the steps to a running cluster, once
}

case ${1:-} in
  plan | apply) reach $pds $stores ;;
  release | undo) reach $stores ;;
esac

case ${1:-} in
  plan) # writes nothing to any store; more arguments are flags of tikv-repair plan
    mkdir -p "$work"
    if compgen -G "$work/*.result"; then 
      echo "apply has begun: repeat it, or undo. If TiKV has run since, move $work away: it is of an old repair" >&2
      exit 1
    fi
    rm -f "$work"/*.report "$work"/*.answers "$work/plan.json"
    for name in $pds $stores; do
      put "$name" "$tool" "$files/tikv-repair"
      on "$name" chmod +x "$files/tikv-repair"
    done
    for name in $pds; do
      repair "$name" collect --quiet --pd "$pddata" -o "$files/report"
      get "$name" "$files/report" "$work/$name.report"
    done
    for name in $stores; do
      repair "$name" collect --quiet ${TO_TS:+"--to-ts=$TO_TS"} "$data" -o "$files/report"
      get "$name" "$files/report" "$work/$name.report"
    done
    decide "${@:2}" > "$work/plan.txt"
    for round in {1..12}; do # answers can lead to more questions
      grep -q 'questions":\[' "$work/plan.json" || break
      for name in $stores; do
        put "$name" "$work/plan.json" "$files/plan.json"
        repair "$name" collect --quiet --answer "$files/plan.json" "$data" -o "$files/answers"
        get "$name" "$files/answers" "$work/$name.$round.answers"
      done
      decide "${@:2}" > "$work/plan.txt"
    done
    cat "$work/plan.txt"
    ;;
  apply) # if it stops half-way: again, or undo
    for name in $stores; do # TiKV cannot start on a store that is done: the fence
      put "$name" "$work/plan.json" "$files/plan.json"
      repair "$name" apply --plan "$files/plan.json" --yes --quiet -o "$files/result" "$data"
      get "$name" "$files/result" "$work/$name.result"
      repair "$name" verify --plan "$files/plan.json" --quiet "$data"
    done
    for name in $pds; do # PD would reject the repaired regions. It makes region-meta anew, also after undo
      repair "$name" clean --yes --quiet "$pddata" > /dev/null
    done
    [[ -n ${HOLD-} ]] || release
    ;;
  release) release ;; # if HOLD was set for apply: TiKV could not start until now
  undo) # before TiKV starts on any store
    for name in $stores; do
      put "$name" "$work/plan.json" "$files/plan.json"
      repair "$name" undo --plan "$files/plan.json" --yes --quiet "$data"
    done
    rm -f "$work"/*.result
    ;;
  *)
    sed -n 2p "$0" >&2
    exit 16
    ;;
esac
