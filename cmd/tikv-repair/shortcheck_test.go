package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/screens"
)

// smallCheck runs check with some flags on a small terminal, and returns all that it prints.
type smallCheck func(flags string) string

func runSmallCheck(t *testing.T, e func(out io.Writer) term.Env, cluster string) smallCheck {
	return func(flags string) string {
		var out strings.Builder
		env := e(&out)
		env.OutColumns = func() int { return screens.Columns }
		line := "check --progress=none " + cluster + " " + flags
		if status := newApp(env).Run(t.Context(), strings.Fields(line)); status != 8 {
			t.Fatalf("%s: exit status %d\n%s", line, status, &out)
		}
		return out.String()
	}
}

func checkUnderTiup(t *testing.T, s screens.LostSite) smallCheck {
	p := newThreeHosts(t, s)
	return runSmallCheck(t, func(out io.Writer) term.Env {
		return p.env(&hosts.Net{Down: p.down}, out, "")
	}, "--tiup prod")
}

// kubectlOfLostSite answers from files. A pod that it creates runs at once.
const kubectlOfLostSite = `#!/bin/sh
shift 4 # the context and the namespace
case "$1 $2" in
  "get pods") cat "$0.pods" "$0.helpers" ;;
  "get tidbclusters"*) echo '{"metadata": {"name": "basic", "namespace": "tidb"},
    "spec": {"version": "v8.5.7", "pd": {"replicas": 1}, "tikv": {"replicas": 3}}}' ;;
  "get nodes") echo '{"metadata": {"name": "lost"},
    "status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}' ;;
  "get persistentvolumeclaims") cat "$0.claims" ;;
  create*) sed 's/^{/{"status": {"containerStatuses": [{"name": "repair",\
    "state": {"running": {}}}]},/' | tee -a "$0.helpers" ;;
  delete*) : > "$0.helpers" ;;
esac`

// checkOnKubernetes has the lost stores on a node that is not ready. The other servers crash.
func checkOnKubernetes(t *testing.T, s screens.LostSite) smallCheck {
	data, volumes := fixtures.Mem(t, s.Fixture, fixtures.WithPD()), map[string]*vfs.MemFS{}
	var pods, claims string
	for _, pod := range [][4]string{{"pd", "0", "kept", "/pd"}, {"tikv", "0", "kept", "/store0"},
		{"tikv", "1", "lost"}, {"tikv", "2", "lost"}} {
		role, name := pod[0], "basic-"+pod[0]+"-"+pod[1]
		id := ""
		if pod[2] == "lost" {
			id = strings.Split(strings.Fields(s.Flags)[1], ",")[pod[1][0]-'1']
		} else {
			volumes[name] = vfs.NewMem()
			must(vfs.Clone(data, volumes[name], pod[3], "/var/lib/"+role))
			_ = volumes[name].Remove("/var/lib/tikv/last_tikv.toml") // it has other paths
		}
		pods += fmt.Sprintf(`{"metadata": {"name": %[1]q, "labels": {
			"app.kubernetes.io/instance": "basic", "app.kubernetes.io/component": %[2]q,
			"tidb.pingcap.com/store-id": %[4]q}},
		"spec": {"nodeName": %[3]q, "containers": [{"name": %[2]q,
			"volumeMounts": [{"name": %[2]q, "mountPath": "/var/lib/%[2]s"}]}],
			"volumes": [{"name": %[2]q, "persistentVolumeClaim": {"claimName": "%[2]s-%[1]s"}}]}}`,
			name, role, pod[2], id)
		claims += fmt.Sprintf(`{"metadata": {"name": "%s-%s"}, "spec": {"volumeName": "v"},
			"status": {"phase": "Bound"}}`, role, name)
	}
	bin := t.TempDir()
	for suffix, text := range map[string]string{"": kubectlOfLostSite, ".pods": pods,
		".claims": claims, ".helpers": ""} {
		if err := os.WriteFile(filepath.Join(bin, "kubectl"+suffix), []byte(text),
			0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	return runSmallCheck(t, func(out io.Writer) term.Env {
		n := &hosts.Net{Far: func(at transport.Address, pipes io.ReadWriteCloser) {
			term.ServeFar(context.Background(), memEnv(volumes[at.Host], nil, nil), addCommands,
				pipes)
		}}
		return overNet(memEnv(vfs.NewMem(), out, out), n)
	}, "--kube tidb/basic@prod")
}

var recoverLine = regexp.MustCompile(`tikv-repair recover .*`)

// After the loss of a site, all that check prints fits a small terminal: the loss, one command, its
// reason and its condition, and the other choices.
func TestCheckFitsASmallTerminal(t *testing.T) {
	says := map[string][]string{
		"tidb-changefeed": {`"to-tidb". Keep their data`, "keep all surviving commits",
			"or with --to-ts consistent: rewind, and delete 4 commits"},
		"bank-lost2-catching-up-1": {"deleted 936 commits", "partial transactions"},
		"tidb-torn-in-job":         {"deleted 21 commits", "--force=job-at-t", "ADMIN CANCEL"},
		"tidb-mistakes":            {"certain shop.accounts", "will refuse: empty-region"},
	}
	for i, s := range screens.LostSites {
		words := says[s.Fixture]
		delete(says, s.Fixture)
		if words == nil || !fixtures.Takes(i, 2) {
			continue
		}
		for cause, deploy := range map[string]func(*testing.T, screens.LostSite) smallCheck{
			"no route to host": checkUnderTiup, "its node lost is not ready": checkOnKubernetes} {
			t.Run(s.Fixture+"/"+cause, func(t *testing.T) {
				out := deploy(t, s)("")
				t.Logf("\n%s", out)
				if n := screens.CountRows(out); n > screens.Lines {
					t.Errorf("%d lines", n)
				}
				if commands := recoverLine.FindAllString(out, -1); len(commands) != 1 {
					t.Errorf("%d commands", len(commands))
				}
				flat := strings.Join(strings.Fields(out), " ")
				contains(t, flat, append(words, cause, "ONLY if they are permanently lost")...)
				if strings.Count(flat, "Data loss of") != 1 ||
					strings.Count(flat, " commits with ") > 1 {
					t.Error("the loss is not printed once")
				}
			})
		}
	}
}

// What the short screen leaves out is in --verbose and in --json.
func TestDetailsOfCheck(t *testing.T) {
	check := checkOnKubernetes(t, screens.LostSites[0])
	for _, flag := range []string{"--verbose", "--json"} {
		out := check(flag)
		contains(t, out, "store-absent", "unlikely", "error: reach basic-tikv-1", "left out: ")
		if !regexp.MustCompile(`--failed-stores basic-tikv-1,basic-tikv-2["\n]`).MatchString(out) {
			t.Errorf("%s has no command that keeps all commits:\n%s", flag, out)
		}
	}
}
