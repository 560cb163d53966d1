#!/usr/bin/env bash
# Installs everything in dist below a temporary directory, and runs it. Builds dist once more in another directory: the bytes must
# be the same. Installs the tool with "go install", as if the commit were published.
set -euo pipefail
cd "$(dirname "$0")/../.."
if ! git diff --stat --exit-code HEAD; then
  echo "commit the changes first: the second build starts from the commit"
  exit 1
fi
sudo=()
[[ $(id -u) == 0 ]] || sudo=(sudo -n)
tmp=$(mktemp -d)
trap '"${sudo[@]}" rm -rf "$tmp"' EXIT

expected=$(dist/tikv-repair-linux-amd64 --version)
# same WHAT COMMAND… wants the version of this commit from a command.
same() {
  local what=$1 got
  shift
  got=$("$@")
  if [[ $got != "$expected" ]]; then
    echo "$what: got \"$got\", want \"$expected\""
    exit 1
  fi
  echo "ok  $what"
}

# emulated ROOT PROGRAM ARGS… runs a program for arm64.
emulated() { qemu-aarch64-static "$1$2" "${@:3}"; }

(cd dist && sha256sum --check --quiet SHA256SUMS)
if grep -lF "$(go env GOMODCACHE)/" dist/tikv-repair-linux-{amd64,arm64}; then
  echo "these binaries name a directory of this machine"
  exit 1
fi

for arch in amd64 arm64; do
  file=dist/tikv-repair-linux-$arch
  root=$tmp/$arch
  in_root=("${sudo[@]}" chroot)
  [[ $arch == amd64 ]] || in_root=(emulated)
  mkdir -p "$root"/{tar,rpm,deb/var/lib/dpkg/{info,updates}}
  tar -C "$root/tar" -xzf $file.tar.gz
  same $file.tar.gz "${in_root[@]}" "$root/tar" /bin/tikv-repair --version

  touch "$root"/deb/var/lib/dpkg/{status,available}
  "${sudo[@]}" dpkg --root="$root/deb" --force-architecture --install $file.deb > "$root/log" 2>&1 || { cat "$root/log"; exit 1; }
  same $file.deb "${in_root[@]}" "$root/deb" /usr/bin/tikv-repair --version

  "${sudo[@]}" rpm --root="$root/rpm" --ignorearch --install $file.rpm 2> "$root/log" || { cat "$root/log"; exit 1; }
  same $file.rpm "${in_root[@]}" "$root/rpm" /usr/bin/tikv-repair --version

  skopeo --insecure-policy --override-arch=$arch copy --quiet oci-archive:dist/tikv-repair-image.tar "oci:$tmp/oci:$arch"
  "${sudo[@]}" umoci unpack --image "$tmp/oci:$arch" "$root/image"
  same "dist/tikv-repair-image.tar ($arch)" "${in_root[@]}" "$root/image/rootfs" /tikv-repair --version
done

share=$tmp/amd64/tar/share
man --warnings -l "$share/man/man1/tikv-repair-reset.1" | grep 'tikv-repair-reset - Rewind all stores to a time T' > /dev/null
# Each page must also be whole where the locale has only ASCII.
for page in "$share"/man/man1/*.1; do
  warnings=$(LC_ALL=C man --warnings -l "$page" 2>&1 > /dev/null)
  if [[ -n $warnings ]]; then
    echo "$page: $warnings"
    exit 1
  fi
done
LC_ALL=C man -l "$share/man/man1/tikv-repair-recover.1" | grep -F 'DIR...' > /dev/null
bash -c '. "$1" && complete -p tikv-repair' bash "$share/bash-completion/completions/tikv-repair" > /dev/null
# The first screen names a page where it is installed.
"$share/../bin/tikv-repair" | grep -F "$share/doc/tikv-repair/errors.md" > /dev/null
cmp docs/runbooks/sinks.md "$share/doc/tikv-repair/runbooks/sinks.md"
echo "ok  man page, completion, manual"

# Checksums and compression have code of their own for arm64. It rewinds a real store; then amd64 reads what clients read at that time.
t=470610471291715601
CGO_ENABLED=0 go run -trimpath -buildvcs=false ./tests/demo/unpack single-levels "$tmp/store"
emulated "$tmp/arm64/deb" /usr/bin/tikv-repair reset --to-ts $t --safe-point 470610469000000000 --yes --quiet "$tmp/store/data" > /dev/null
dist/tikv-repair-linux-amd64 dump --quiet --at 18446744073709551615 "$tmp/store/data" | cmp - "$tmp/store/expect/$t.tsv"
echo "ok  a store that arm64 rewound"

git clone -q . "$tmp/clone"
make -s -C "$tmp/clone" dist
diff dist/SHA256SUMS "$tmp/clone/dist/SHA256SUMS"
echo "ok  the same bytes from another directory"

# Go compiles a published module anew. This binary only prints its version, so it is not optimised.
module=github.com/tikv-repair/tikv-repair
GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="url.file://$PWD.insteadOf" GIT_CONFIG_VALUE_0=https://$module GOPRIVATE=$module \
  CGO_ENABLED=0 GOBIN=$tmp/gobin go install -trimpath -ldflags='-s -w' -gcflags="$module/...=-N -l -dwarf=false" \
  "$module/cmd/tikv-repair@$(git rev-parse HEAD)"
# Until the version has a tag, Go names the commit.
[[ -n $(git tag --points-at HEAD) ]] || expected=$("$tmp/gobin/tikv-repair" --version | grep -- "-$(git rev-parse --short=12 HEAD)\$")
same 'go install' "$tmp/gobin/tikv-repair" --version
