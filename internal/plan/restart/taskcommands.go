package restart

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// This file spells the commands for log backups and changefeeds.

// Tools says how the operator's shell reaches PD, and what a deployment does without a step. With
// the zero value, the commands have placeholders for the files of TLS.
type Tools struct {
	CACert, Cert, Key string
	// Tiup: tiup provides br and cdc.
	Tiup bool
	// CurlInPod runs curl in a pod of PD, with the certificates. It is "" outside of Kubernetes.
	CurlInPod string
	// BackupObjects are those of tidb-operator that own a log backup, by the name of the task.
	BackupObjects map[string]BackupObject

	// StartsClients: the deployment has its own step that starts clients such as TiCDC.
	StartsClients bool
	// StartsNewStores: new stores start as soon as they get a machine, and wait for nobody.
	StartsNewStores bool
}

// BackupObject has the commands that change such an object. Stop is "" if the object cannot stop
// its task.
type BackupObject struct{ Pause, Start, Stop string }

// taskSpeller returns the command for one replication task.
type taskSpeller func(pdstate.ReplicationTask) string

// spellComponent returns the command that runs br or cdc. Both refuse a cluster of a release that
// is far from their own.
func (s taskSteps) spellComponent(name string) string {
	if !s.input.Tools.Tiup {
		return name
	}
	if release, _, _ := strings.Cut(s.pd.ClusterVersion, "-"); release != "" {
		name += ":v" + release
	}
	return "tiup " + hint.Quote(name)
}

// spellLogBackup spells "br log pause", "resume" or "stop". They need only PD.
func (s taskSteps) spellLogBackup(verb string) taskSpeller {
	return func(f pdstate.ReplicationTask) string {
		if s.input.Tools.CurlInPod == "" {
			return fmt.Sprintf("%s log %s --task-name %s --pd %s%s", s.spellComponent("br"), verb,
				hint.Quote(f.Name), s.quoteURL(""), s.spellCertificates("--ca"))
		}
		// No pod of the cluster has br, so change its keys (pingcap/tidb release-8.5
		// br/pkg/streamhelper/client.go). The key of a pause has no value that is worth saving.
		pause := map[string][]byte{"key": []byte("/tidb/br-stream/pause/" + f.Name)}
		object := s.input.Tools.BackupObjects[f.Name]
		both := func(first, second string) string {
			return strings.TrimSuffix(strings.TrimPrefix(first+" && "+second, " && "), " && ")
		}
		switch {
		case verb == "pause":
			return both(object.Pause, s.curlOrFail(post("/v3/kv/put", pause)))
		case verb == "resume":
			return both(s.curlOrFail(post("/v3/kv/deleterange", pause)), object.Start)
		case object.Stop != "":
			return object.Stop
		}
		return s.spellSaveAndDelete(pdstate.BR) // br allows only one task at a time
	}
}

// splitChangefeedName returns the parts of pdstate.ReplicationTask.Name.
func splitChangefeedName(f pdstate.ReplicationTask) (cluster, namespace, id string) {
	if parts := strings.SplitN(f.Name, "/", 3); len(parts) == 3 {
		return parts[0], parts[1], parts[2]
	}
	return "default", "default", f.Name
}

// spellChangefeed spells "cdc cli changefeed" with a verb and its flags. It needs a running TiCDC.
func (s taskSteps) spellChangefeed(verb string) taskSpeller {
	// cdc finds its server through PD only if there is just the default cluster of TiCDC.
	needsServer := len(s.listTasks(isOf(pdstate.TiCDC), func(f pdstate.ReplicationTask) bool {
		cluster, _, _ := splitChangefeedName(f)
		return cluster != "default"
	})) > 0
	return func(f pdstate.ReplicationTask) string {
		program, component := s.spellComponent("cdc"), "ticdc"
		if f.Program == pdstate.TiKVCDC {
			program, component = "tikv-cdc", "tikv-cdc"
		}
		cluster, namespace, id := splitChangefeedName(f)
		target, certificates := "--pd "+s.quoteURL(""), s.spellCertificates("--ca")
		if needsServer && f.Program == pdstate.TiCDC {
			target = fmt.Sprintf(`--server "${CDC_URL_%s:?}"`, spellVariable(cluster))
		}
		if kubectl, _, isPod := strings.Cut(s.input.Tools.CurlInPod, " exec "); isPod {
			program = kubectl + ` exec "${CDC_POD:?}" -- /` + program
			if dir := "/var/lib/" + component + "-tls/"; certificates != "" {
				certificates = " --ca " + dir + "ca.crt --cert " + dir + "tls.crt --key " + dir +
					"tls.key"
			}
		}
		line := fmt.Sprintf("%s cli changefeed %s -c %s", program, verb, hint.Quote(id))
		if namespace != "default" {
			line += " --namespace " + hint.Quote(namespace)
		}
		return line + " " + target + certificates
	}
}

// spellVariable turns a name into a part of the name of a shell variable.
func spellVariable(name string) string {
	return strings.Map(func(c rune) rune {
		if 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' {
			return c
		}
		return '_'
	}, strings.ToUpper(name))
}

// explainCommands returns the warnings for the variables and flags in the commands of a step.
func explainCommands(commands []string) (warnings []string) {
	all := strings.Join(commands, "\n")
	for _, note := range [][2]string{
		{"${CDC_POD", "set CDC_POD to the name of a pod of TiCDC"},
		{"${CDC_URL_", "set each CDC_URL_… to the URL of a server in that cluster of TiCDC"},
		{" --namespace ", "cdc of the new architecture has --keyspace in place of --namespace"},
		{"$(mktemp", "the saved file has the credentials of the task"},
	} {
		if strings.Contains(all, note[0]) {
			warnings = append(warnings, note[1])
		}
	}
	return warnings
}

// spellPauseInPD returns the line that pauses all running changefeeds while their program is
// stopped. "cdc cli" cannot do that, and a TiCDC that starts would first write to the sinks. The
// line prints the key of each changefeed that it has paused, and never a record with its password.
func (s taskSteps) spellPauseInPD(program pdstate.TaskProgram) string {
	const runs = `"state":"(normal|warning|error|pending)?"`
	put := strings.Replace(s.curlOrFail(post("/v3/kv/put", nil)), " -d null", " -d @-", 1)
	put = strings.Replace(put, " exec ", " exec -i ", 1) // kubectl must pass the input on
	return s.curlKeys("range", program) + ` | tr '{' '\n' | ` +
		`sed -n 's/.*"key":"\([^"]*\)".*"value":"\([^"]*\)".*/\1 \2/p' | while read -r k v; do ` +
		`v=$(echo "$v" | base64 -d | sed -En 's/` + runs + `/"state":"stopped"/p' | base64 | ` +
		`tr -d '\n'); [ -z "$v" ] || { printf '{"key":"%s","value":"%s"}' "$k" "$v" | ` + put +
		` > /dev/null && echo "paused $(echo "$k" | base64 -d)"; }; done`
}

// spellSaveAndDelete returns the line that deletes all keys of a program, but only after it has
// saved them. mktemp makes a new file that only its owner can read.
func (s taskSteps) spellSaveAndDelete(program pdstate.TaskProgram) string {
	return fmt.Sprintf(`f=$(mktemp %s-keys.XXXXXX) && %s > "$f" && %s`,
		strings.ToLower(string(program)), s.curlKeys("range", program),
		s.curlKeys("deleterange", program))
}

// curlKeys returns the command that applies an operation of etcd to all keys of a program.
func (s taskSteps) curlKeys(operation string, program pdstate.TaskProgram) string {
	start, end := program.KeyRange()
	return s.curlOrFail(post("/v3/kv/"+operation,
		map[string][]byte{"key": []byte(start), "range_end": []byte(end)}))
}

// curlOrFail is curlWithTools for a POST, with an exit status that shows a refusal by PD.
func (s taskSteps) curlOrFail(r pdstate.Request) string {
	return strings.Replace(s.curlWithTools(r), " -X POST ", " -fsS -X POST ", 1)
}

// curlWithTools is curl with the operator's certificates, or in a pod.
func (s taskSteps) curlWithTools(r pdstate.Request) string {
	curl := cmp.Or(s.input.Tools.CurlInPod, "curl"+s.spellCertificates("--cacert"))
	return curl + strings.TrimPrefix(s.curl(r), s.program("curl"))
}

// spellCertificates returns the flags of TLS, if PD uses it. caFlag names the file of the CA.
func (s taskSteps) spellCertificates(caFlag string) (flags string) {
	t := s.input.Tools
	if s.tlsFlags() == "" || t.CACert+t.Cert == "" {
		return strings.Replace(s.tlsFlags(), "--cacert", caFlag, 1)
	}
	if t.CACert != "" {
		flags = " " + caFlag + " " + hint.Quote(t.CACert)
	}
	if t.Cert != "" {
		flags += " --cert " + hint.Quote(t.Cert) + " --key " + hint.Quote(t.Key)
	}
	return flags
}
