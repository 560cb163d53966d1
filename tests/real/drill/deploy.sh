#!/bin/bash
# Runs on the control host. It deploys and starts the cluster "prod" on the hosts 1 to 3, from a
# mirror of files. The packages only point to the programs in /opt/bin.
set -eu
release=v$(tikv-server -V | sed -n 's/^Release Version: *//p')
export TIUP_MIRRORS=~/mirror
tiup mirror init mirror
mkdir -p .tiup/bin
cp mirror/root.json .tiup/bin
tiup mirror set ~/mirror
tiup mirror genkey
tiup mirror grant drill --name drill
publish() {
	printf '#!/bin/sh\nexec /opt/bin/%s "$@"\n' "$3" >"$3"
	chmod +x "$3"
	tar --remove-files -czf package.tar.gz "$3"
	tiup mirror publish "$1" "$2" package.tar.gz "$3"
}
publish cluster v1.16.5 tiup-cluster
for role in pd tikv tidb; do publish $role "$release" $role-server; done

nodes() { printf '{host: 10.77.0.%s, ignore_exporter: true},' "$@"; }
cat >prod.yaml <<END
global: {user: tidb, deploy_dir: /tidb-deploy, data_dir: /tidb-data, enable_tls: true}
server_configs:
  pd: {lease: 15, dashboard.enable-telemetry: false}
  tidb: {enable-telemetry: false, split-table: false}
  tikv:
    storage.reserve-space: 0MB
    storage.reserve-raft-space: 0MB
    storage.scheduler-concurrency: 4096
    storage.block-cache.capacity: 128MB
    raftstore.capacity: 20GB
    raftstore.inspect-interval: 1m
    raftstore.inspect-kvdb-interval: 1m
    rocksdb.max-open-files: 256
    raftdb.max-open-files: 256
    server.inspect-network-interval: 1m
    server.grpc-concurrency: 1
    memory.enable-heap-profiling: false
    log-backup.enable: false
pd_servers: [$(nodes 1 2 3)]
tikv_servers: [$(nodes 1 2 3)]
tidb_servers: [$(nodes 1 2)]
END
tiup cluster deploy prod "$release" prod.yaml -y -u dba -i ~/.ssh/id_rsa
tiup cluster start prod --wait-timeout 600
