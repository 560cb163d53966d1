# What the parts of run.sh share.
set -euo pipefail
(($$ == 1)) || { echo "start tests/fleet/run.sh: it makes the namespaces" >&2; exit 16; }
umask 022
t=$(mktemp -d)
trap 'rm -rf "$t"' EXIT
chmod 755 "$t"
mkdir "$t/bin"
export PATH=$t/bin:$PATH WORK=$t/work

title() { printf '\n=== %s (%s s)\n' "$*" $SECONDS; }
fail() { echo "FAILED: $*"; exit 1; }
program() { cat > "$t/bin/$1" && chmod +x "$t/bin/$1"; }

# ends STATUS COMMAND… runs a command. says and lacks then look at its output.
ends() {
  local status=0
  echo "\$ ${*:2}"
  "${@:2}" &> "$t/out" || status=$?
  cat "$t/out"
  ((status == $1)) || fail "status $status, not $1"
}
says() { grep -Eq -- "$1" "$t/out" || fail "the output lacks: $1"; }
lacks() { ! grep -Eq -- "$1" "$t/out" || fail "the output has: $1"; }

# fixture NAME puts the stores and PD into $d, and gives them to another user if it can.
d=$t/data
fixture() {
  rm -rf "$d" "$t/before" "$WORK"
  "$UNPACK" -pd "$1" "$d"
  chown -R 2379:2379 "$d" 2> /dev/null || true
}
remember() { cp -r "$d" "$t/before"; }

same() { diff -r --exclude=tikv-repair --exclude=LOCK "$t/before/$1" "$d/$1"; }
unchanged() { for s; do same "$s" || fail "$s is not as it was"; done; }
fenced() { for s; do [[ -e $d/$s/panic_mark_file ]] || fail "$s is not fenced"; done; }
free() { for s; do [[ ! -e $d/$s/panic_mark_file ]] || fail "$s is fenced"; done; }
released() {
  for s; do ! same "$s" > /dev/null || fail "$s has not changed"; done
  free "$@"
}

# tidy: all in the stores belongs to their owner, and nobody else can read the work directory.
tidy() {
  ! find "$d" ! -uid "$(stat -c %u "$d")" | grep . || fail 'files of another user'
  ! find "$WORK" -perm /077 | grep . || fail 'files that others can read'
}
