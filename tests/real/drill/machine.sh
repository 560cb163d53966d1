#!/bin/bash
# Machines with real systemd and sshd, for machines_test.go. Each has the user dba, with sudo and a
# key for the others.
#
#   machine.sh image IMAGE                        # installs Debian, once
#   machine.sh install IMAGE DISK N               # makes the disk of a new machine at 10.77.0.N
#   machine.sh boot IMAGE DISK CGROUP PROGRAM...  # runs until it is killed; programs are in /opt/bin
set -euo pipefail
image=$2

make_image() {
	local new=$image.part packages=systemd-sysv,systemd-container,dbus,libpam-systemd,ssh,sudo
	[ ! -d "$image" ] || return 0
	rm -rf --one-file-system "$new"
	mkdir -p "$new"
	unshare --mount debootstrap --variant=minbase \
		--include=$packages,iproute2,procps,curl,mariadb-client-core bookworm "$new"
	chroot "$new" sh -ec '
		useradd -m -s /bin/bash dba
		mkdir ~dba/.ssh /opt/bin
		ssh-keygen -q -t rsa -N "" -C dba -f ~dba/.ssh/id_rsa
		cp ~dba/.ssh/id_rsa.pub ~dba/.ssh/authorized_keys
		chown -R dba: ~dba
		echo "dba ALL=(ALL) NOPASSWD: ALL" >/etc/sudoers.d/dba
		echo PATH=/opt/bin:/usr/sbin:/usr/bin >/etc/environment
		truncate -s 0 /etc/resolv.conf /etc/machine-id
		rm -r /etc/ssh/ssh_host_* /var/cache/apt /var/lib/apt
		systemctl -q --root / enable systemd-networkd
		systemctl -q --root / mask timers.target systemd-binfmt systemd-sysctl e2scrub_reap'
	mv "$new" "$image"
}

# All machines share /usr. The rest is a copy: on overlayfs, TiDB insists on a memory controller.
install_disk() {
	local disk=$1 n=$2
	mkdir -p "$disk/usr"
	tar -C "$image" -c --exclude=./usr . | tar -C "$disk" -x --numeric-owner
	ssh-keygen -q -t ed25519 -N '' -C "h$n" -f "$disk/etc/ssh/ssh_host_ed25519_key"
	printf '[Match]\nName=host0\n[Network]\nAddress=10.77.0.%s/24\nLinkLocalAddressing=no\n' "$n" \
		>"$disk/etc/systemd/network/10-drill.network"
	echo "h$n" >"$disk/etc/hostname"
	echo "127.0.0.1 localhost h$n" >"$disk/etc/hosts"
}

# The machine sees only a new cgroup of its own, and ends with this process.
boot() {
	mkdir "$2"
	echo $$ >"$2/cgroup.procs"
	OUTER_MOUNTS=$(readlink /proc/self/ns/mnt) \
		exec unshare --mount --cgroup --pid --kill-child --mount-proc "$0" contain "$image" "$@"
}

contain() {
	local disk=$1 cgroup=$2 binds=() lib program
	if [ "$(readlink /proc/self/ns/mnt)" = "${OUTER_MOUNTS:?}" ]; then
		echo 'cannot mount: not in a new mount namespace' >&2
		exit 1
	fi
	for program in "${@:3}"; do binds+=("--bind-ro=$program:/opt/bin/${program##*/}"); done
	mount -t tmpfs run /run
	mount --bind -r "$image/usr" "$disk/usr"
	mount --bind "$cgroup" /sys/fs/cgroup
	# systemd-nspawn comes from the image, with its loader and its libraries.
	lib=$(echo "$image"/usr/lib/*-linux-gnu)
	"$lib"/ld-linux-*.so.? --library-path "$lib/systemd:$lib" "$image/usr/bin/systemd-nspawn" \
		--boot --directory="$disk" --register=no --keep-unit --network-bridge=drill \
		--resolv-conf=off --link-journal=no --console=read-only "${binds[@]}"
}

case $1 in
image) make_image ;;
install) install_disk "${@:3}" ;;
boot | contain) "$1" "${@:3}" ;;
*) exit 2 ;;
esac
