package fleet

import (
	"os"
	"os/exec"
	"regexp"

	"github.com/tikv-repair/tikv-repair/tests/kubesim"
)

// logBackupMark is a file in the volume of PD. With it, PD has the log backup "nightly".
const logBackupMark = "has-log-backup"

// logBackupRange asks for the keys of BR, and logBackupKeys is the answer.
const (
	logBackupRange = `/v3/kv/range{"key":"L3RpZGIvYnItc3RyZWFtLw==",` +
		`"range_end":"L3RpZGIvYnItc3RyZWFtMA=="}`
	logBackupKeys = `{"kvs":[{"key":"L3RpZGIvYnItc3RyZWFtL2luZm8vbmlnaHRseQ==","value":"EAE="}]}`
)

// A Backup object owns the log backup. Another one is that of a different cluster.
func logBackupHasAnObject(s *site) {
	const backups = "backups.pingcap.com"
	for name, cluster := range map[string]string{"nightly": "basic", "other": "more"} {
		kubesim.Kubectl(s.T, `{apiVersion: pingcap.com/v1alpha1, kind: Backup, metadata: {name: `+
			name+`}, spec: {backupMode: log, logStop: false, br: {cluster: `+cluster+`}},
			status: {commitTs: "1"}}`, "-n", s.Namespace, "create", "-f", "-")
	}
	wantObjects := func(want string) {
		s.Helper()
		if got := s.kubectl("get", backups, "-o=jsonpath={range .items[*]}"+
			"{.metadata.name}:{.spec.logSubcommand}:{.spec.logStop} {end}"); got != want {
			s.Fatalf("the objects are %q, want %q", got, want)
		}
	}
	s.must(os.WriteFile(s.sim.Volume(s.Namespace, "pd-basic-pd-0")+"/"+logBackupMark, nil, 0o644))
	s.loseNodes()
	asUser := s.kube + "@" + kubesim.User
	const readOnly = `[{"op":"remove","path":"/rules/14"}]` // the rule to patch backups
	s.grantRole(kubesim.EntireRole)
	s.kubectl("patch", "role", "tikv-repair", "--type=json", "-p", readOnly)
	s.Want(8, recoverLost+asUser, "you may not: patch backups;")

	resume := "resume --yes" + asUser
	s.Want(0, recoverLost+s.kube)
	s.Answers = "yes\n"
	s.Want(8, resume, "cannot patch resource", "the Role")
	if s.runs("basic-tikv-0") {
		s.Fatal("TiKV runs, and the operator would resume the log backup")
	}
	s.grantRole(kubesim.EntireRole)
	resumed := s.Want(0, resume+" --verbose", "setting log-pause", "Remove the paused log backup")
	s.hasResumed()
	wantObjects("nightly:log-pause: other::false ")

	// This PD forgets the pause, as if someone had resumed the task.
	s.Env = append(s.Env, "XDG_CACHE_HOME="+resumed.Home)
	s.Want(0, "status"+asUser, `"nightly" HAS CONTINUED`)
	stop := regexp.MustCompile(`kubectl .* patch backups.*logStop":true.*`).FindString(resumed.Text)
	if out, err := exec.Command("sh", "-c", stop).CombinedOutput(); err != nil {
		s.Fatalf("%s: %v: %s", stop, err, out)
	}
	wantObjects("nightly::true other::false ")
}
