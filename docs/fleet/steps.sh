# The steps of a repair, for kubernetes/repair.sh and tiup/repair.sh. Each step is a
# command of tikv-repair on this machine, with HOST:DIR. The caller sources this file, calls
# `arguments`, sets these arrays, and calls `step`:
#   stores, pds   HOST:DIR of the stores, and of the PD members, that are left
#   lost          ids or addresses of the stores that are lost for ever
#   reach         flags that say how the hosts are reached
#   no_pd         flags that keep collect from finding PD by itself
set -eo pipefail # no -u: bash before 4.4 takes an empty array for unset
umask 077 # plans and answers can hold rows

tool=${TOOL:-/usr/local/bin/tikv-repair} work=${WORK:-work}
plan=$work/plan.json
stores=() pds=() lost=() reach=() no_pd=()

# refuse STATUS REASON NEXT
refuse() {
  printf 'cannot begin: %s\n  next: %s\n' "$2" "$3" >&2
  exit "$1"
}

# arguments 'STEP | …' STEP ARGUMENT… refuses all that a step would ignore.
arguments() {
  [[ ${2-} =~ ^[a-z]+$ && " $1 " == *" $2 "* ]] || refuse 16 "unknown step '${2-}'" "$0 $1"
  (($# == 2)) || [[ $2 == plan ]] || refuse 16 "$2 takes no arguments, and got: ${*:3}" \
    "$0 plan shows what would change, and takes the flags"
}

# flags_of COMMAND sets flags to the part of FLAGS that the command takes. status gets all flags
# that are not listed here, so that a wrong one stops a step at its start.
flags_of() {
  local word words takers=
  read -rd '' -a words <<< "${FLAGS-}" || true
  flags=()
  for word in "${words[@]}"; do
    case ${word%%=*} in
      --force) takers='plan apply' ;;
      --look-in) takers='collect apply' ;;
      --quick | --raft-lost) takers=collect ;;
      --*-dir) takers='collect apply verify clean release undo' ;;
      -*) takers='status collect apply verify clean release undo' ;;
    esac
    [[ $takers ]] || refuse 16 "FLAGS begins with $word, which is no flag" "correct FLAGS"
    [[ $takers != *$1* ]] || flags+=("$word")
  done
}

# repair COMMAND ARGUMENT… runs a command on the hosts.
repair() {
  flags_of "$1"
  "$tool" "$1" "${reach[@]}" "${flags[@]}" "${@:2}"
}

answer() { repair status --quiet "$@" > /dev/null; }
rewinds() { grep -q '"to_ts":' "$plan"; }

# failed STATUS FILE shows the output of a command that has failed, and ends with its status.
failed() { cat "$2"; exit "$1"; }

decide() {
  flags_of plan
  rm -f "$plan" # a refusal must leave no plan of an earlier round
  "$tool" plan --quiet "${flags[@]}" "${lost[@]/#/--failed-stores=}" ${to:+"--to-ts=$to"} \
    -o "$plan" "$@" &> "$work/plan.txt" || failed $? "$work/plan.txt"
}

step_plan() {
  local to=${TO_TS-} files=("$work/all.report") pd=("${pds[@]/#/--pd=}") round store
  ! compgen -G "$work/*.result" > /dev/null || refuse 1 "apply has begun" \
    "repeat it, or undo. If TiKV has run since, move $work away: it is of an old repair"
  answer "${stores[@]}" "${pds[@]}"
  mkdir -p "$work"
  rm -f "$work"/*.report "$work"/*.answers "$plan"
  ((${#pds[@]})) || pd=("${no_pd[@]}")
  repair collect "${pd[@]}" ${to:+"--to-ts=$to"} -o "${files[0]}" "${stores[@]}" 2>&1 > /dev/null |
    tee "$work/collect.txt" >&2
  if [[ $to == min-resolved-ts ]]; then # collect has asked PD
    to=$(sed -n 's/^min-resolved-ts is \([0-9]*\) .*/\1/p' "$work/collect.txt")
    : "${to:?collect has named no time}"
  fi
  decide "${files[@]}" "$@"
  for round in {1..12}; do # answers can lead to more questions
    grep -q 'questions":\[' "$plan" || break
    files+=("$work/$round.answers")
    repair collect --quiet --answer "$plan" -o "${files[round]}" "${stores[@]}"
    decide "${files[@]}" "$@"
  done
  cat "$work/plan.txt"
  rewinds || return 0
  for store in "${stores[@]}"; do # only the store knows how many rows it loses
    repair apply --plan "$plan" --dry-run "$store" || { set -- $?; rm "$plan"; exit "$1"; }
  done
}

step_apply() {
  local dir id hash=()
  answer "${stores[@]}" "${pds[@]}"
  for dir in "${stores[@]}"; do
    repair apply --plan "$plan" --yes --quiet -o "$work/${dir//[:\/]/_}.result" "$dir" \
      > "$work/apply.txt" || failed $? "$work/apply.txt"
    echo "Applied: $dir"
  done
  ! rewinds || hash=(--hash)
  repair verify --plan "$plan" --quiet "${hash[@]}" "${stores[@]}"
  for dir in "${pds[@]}"; do # with its old region-meta, PD would reject the repaired regions
    id=$(repair clean --yes --quiet --json "$dir" | sed -n 's/^ *"repair_id": "\(.*\)".*/\1/p')
    [[ -z $id ]] || echo "$id $dir" >> "$work/pd.cleaned"
  done
  [[ -n ${HOLD-} ]] || step_release
}

step_release() {
  repair release --plan "$plan" --yes "${stores[@]}"
  [[ -n ${HOLD-} ]] || printf '\nNext: start PD, and no TiKV. Then: %q resume --pd-url URL --plan %q\n' \
    "$tool" "$plan"
}

step_undo() {
  local id dir
  repair undo --plan "$plan" --yes "${stores[@]}"
  rm -f "$work"/*.result
  [[ -e $work/pd.cleaned ]] || return 0
  while read -r id dir; do
    repair undo --plan-id "$id" --yes "$dir" < /dev/null ||
      echo "warning: $dir does not get its old region-meta back. PD makes a new one" >&2
  done < "$work/pd.cleaned"
  rm "$work/pd.cleaned"
}

# step STEP ARGUMENT…
step() {
  [[ $1 == plan || -e $plan ]] || refuse 16 "$plan is missing" "run the step plan, or set WORK"
  "step_$1" "${@:2}"
}
