package tiup

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// A reload makes no directory, and copies no program and no certificate.
func TestInstallProvidesWhatAReloadDoesNot(t *testing.T) {
	t.Setenv("TIUP_HOME", "/t")
	c, err := load(t, "prod", `
tidb_version: v8.5.7
topology:
  global: {enable_tls: true, log_dir: /logs}
  component_versions: {pd: v8.5.6}
  monitored: {deploy_dir: /m, log_dir: /m/log}
  pd_servers: [{host: h1, deploy_dir: /d, data_dir: /pd}]
  tikv_servers: [{host: h1}]`)
	if err != nil {
		t.Fatal(err)
	}
	const want = `tiup install pd:v8.5.6
SSH 'set -- /d /d/bin /d/conf /d/scripts /logs/pd-2379 /pd; MKDIR'
SSH 'cat > /d/bin/pd-server && chmod +x /d/bin/pd-server' < /t/components/pd/v8.5.6/pd-server
SSH 'umask 077; mkdir -p /d/tls && cat > /d/tls/ca.crt' < PROD/tls/ca.crt
SSH 'umask 077; mkdir -p /d/tls && cat > /d/tls/pd.crt' < PROD/config-cache/pd-h1-2379.crt
SSH 'umask 077; mkdir -p /d/tls && cat > /d/tls/pd.pem' < PROD/config-cache/pd-h1-2379.pem
tiup install NODE BOX
SSH 'set -- /m /m/bin /m/conf /m/scripts /m/log; MKDIR'
SSH 'test -e /m/bin/NODE || cat > /m/bin/NODE && chmod +x /m/bin/NODE' < "$(tiup --binary NODE)"
SSH 'test -e /m/bin/BOX || cat > /m/bin/BOX && chmod +x /m/bin/BOX' < "$(tiup --binary BOX)"
tiup cluster reload prod -y --skip-restart --force`
	got := strings.NewReplacer("ssh -i "+dir+"/ssh/id_rsa tidb@h1", "SSH", dir, "PROD",
		`mkdir -p "$@" 2> /dev/null || sudo install -d -o tidb "$@"`, "MKDIR",
		"node_exporter", "NODE", "blackbox_exporter", "BOX").
		Replace(strings.Join(deployment{Cluster: c}.Install(c.Nodes[:1]).Commands, "\n"))
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}
