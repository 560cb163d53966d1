# The steps of kubernetes/repair.sh and tiup/repair.sh: each is one command of tikv-repair for all
# hosts. The caller sources this file, calls `arguments`, sets these variables, and calls `step`:
#   stores, pds   the arguments that name the stores, and the PD members, that are left
#   lost          ids or addresses of the stores that are lost for ever
#   reach         flags that say how the hosts are reached
set -eo pipefail # no -u: bash before 4.4 takes an empty array for unset
umask 077 # a plan can hold rows
work=${WORK:-work}

refuse() { printf 'cannot begin: %s\n  next: %s\n' "$2" "$3" >&2 && exit "$1"; }

# arguments 'STEP | …' STEP ARGUMENT… refuses all that a step would ignore.
arguments() {
  [[ ${2-} =~ ^[a-z]+$ && " $1 " == *" $2 "* ]] || refuse 16 "unknown step '${2-}'" "$0 $1"
  [[ ($# == 2 || $2 == plan) && " ${FLAGS-} " != *" --dry-run "* ]] ||
    refuse 16 "$2 does not take: ${*:3} ${FLAGS-}" "$0 plan is the preview, and takes the flags"
}

# repair COMMAND ARGUMENT… runs a command with those of FLAGS that it has.
repair() {
  local word flags=() skip=
  for word in ${FLAGS-}; do
    case $1:${word%%=*} in
      recover:* | apply:--force | apply:--look-in) skip= ;;
      *:--quick | *:--raft-lost | *:--force | *:--look-in) skip=1 ;;
      *:-*) skip= ;;
    esac
    [[ $skip ]] || flags+=("$word")
  done
  "${TOOL:-/usr/local/bin/tikv-repair}" "$1" "${reach[@]}" "${flags[@]}" "${@:2}"
}

step() {
  local all=("${stores[@]}" "${pds[@]}") planned=(--plan "$work/plan.json" --yes)
  [[ $1 == plan || -e $work/plan.json ]] || refuse 16 "$work has no plan" "$0 plan, or set WORK"
  case $1 in
    plan)
      ! compgen -G "$work/*.result" > /dev/null || refuse 1 "apply has begun" \
        "repeat it, or undo. If TiKV has run since, move $work away: it is of an old repair"
      mkdir -p "$work" && rm -f "$work/plan.json"
      repair recover --dry-run -o "$work/plan.json" "${lost[@]/#/--failed-stores=}" \
        ${TO_TS:+"--to-ts=$TO_TS"} "${@:2}" "${all[@]}"
      ;;
    apply)
      repair apply "${planned[@]}" -o "$work/all.result" "${all[@]}" > /dev/null
      [[ ${HOLD-} ]] || step release
      ;;
    release) repair release "${planned[@]}" "${stores[@]}" ;;
    undo) # the stores know the directories of PD
      repair undo "${planned[@]}" "${stores[@]}"
      rm -f "$work"/*.result
      ;;
  esac
}
