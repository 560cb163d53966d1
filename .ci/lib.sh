# The functions of .ci/run and .ci/nightly. Each of them first sets "repeat" to the command that
# repeats its run.

exec < /dev/null
export DEBIAN_FRONTEND=noninteractive
export GOGC=400 # compiler, linker, vet and staticcheck collect garbage less often

work=$(mktemp -d)
: > "$work/stages"
echo "=== to repeat this run: $repeat"

# stage NAME COMMAND… runs a command. It notes the processor time, too: stages overlap, so the clock alone says little.
stage() (
  name=$1 start=$SECONDS
  shift
  echo "=== $name: $*"
  "$@"
  times > "$work/times.$name" # of this subshell and its children
  spent=$(awk '{ for (i = 1; i <= 2; i++) { split($i, t, /[ms]/); n += t[1] * 60 + t[2] } } END { printf "%d", n }' "$work/times.$name")
  echo "=== $name: done in $((SECONDS - start)) s, $spent s of processor time"
  printf '%5d s  %5d s cpu  from %4d s  %s\n' $((SECONDS - start)) "$spent" "$start" "$name" >> "$work/stages"
)

# beside COMMAND… starts stages in the background. rejoin waits for them, and prints their output.
lane=
beside() {
  set -m # a process group of their own, in which SIGINT is not ignored
  "$@" &> "$work/lane" &
  lane=$!
  set +m
}
rejoin() {
  local status=0
  wait "$lane" || status=$?
  lane=
  cat "$work/lane"
  return $status
}

summary() {
  local status=$?
  if [[ -n $lane ]]; then
    kill -- "-$lane" 2> /dev/null || true
    wait "$lane" || true
  fi
  echo "=== summary (exit status $status, $SECONDS s); to repeat: $repeat"
  cat "$work/stages"
  rm -rf "$work"
}
trap summary EXIT
trap 'exit 130' INT # or the summary of an aborted run would say 0
trap 'exit 143' TERM

# install_judges [PACKAGE…] installs RocksDB, and more packages.
install_judges() {
  local sudo=()
  [[ $(id -u) == 0 ]] || sudo=(sudo -n)
  "${sudo[@]}" apt-get update -q
  "${sudo[@]}" apt-get install -q -y --no-install-recommends gcc g++ librocksdb-dev rocksdb-tools \
    libsnappy-dev zlib1g-dev libbz2-dev liblz4-dev libzstd-dev "$@"
}

# prepare [PACKAGE…] installs and builds the judges. From then on, a missing judge is a failure.
prepare() {
  stage judges install_judges "$@"
  stage oracle-deps make oracle-deps
  export TIKV_REPAIR_ORACLE=1
}

# The suites that judge the bytes of a repair. Each change must pass a sample of them.
suites=(./tests/crash ./tests/hand ./tests/mend ./tests/quorum ./tests/rewind)

# judged_tests DIR… runs all tests of some packages, with their judges. Only packages that link
# RocksDB get cgo: for the others, "make test" has compiled the program already.
judged_tests() {
  local dir linked=() others=()
  for dir; do
    if grep -q '^//go:build rocksdb' "$dir"/*.go; then linked+=("$dir"); else others+=("$dir"); fi
  done
  make test-all PACKAGES="${others[*]}" 'JUDGED_TEST=$(TEST) -count=1'
  make test-all PACKAGES="${linked[*]}"
}
