package fleet

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
)

// holdMark is a file in the volume of PD. It has the service safe point of a rewind.
const holdMark = "holds-gc"

// playHold answers the requests of etcd for that safe point; nil for any other request.
func playHold(dir, path string, body []byte) (answer []byte) {
	var q struct{ Key, Value []byte }
	if json.Unmarshal(body, &q) != nil || !bytes.Contains(q.Key, []byte("/service/tikv-repair-")) {
		return nil
	}
	file := filepath.Join(dir, holdMark)
	switch value, err := os.ReadFile(file); {
	case path == "/v3/kv/put":
		_ = os.WriteFile(file, q.Value, 0o644) // the test looks for the file
	case path == "/v3/kv/deleterange":
		_ = os.Remove(file)
	case err == nil:
		answer, _ = json.Marshal(map[string]any{"kvs": []map[string][]byte{
			{"key": q.Key, "value": value}}})
		return answer
	}
	return []byte("{}")
}

// leaveRowsUnsaved rewinds the cluster, and returns the command resume. No command can write a
// deleted-rows file while mark exists, because all directories seem to be in a data directory.
func (s *site) leaveRowsUnsaved() (resume, mark string) {
	home := filepath.Dir(s.TempDir())
	mark, s.Env = filepath.Join(home, "000001.log"), append(s.Env, "HOME="+home)
	s.must(os.WriteFile(mark, nil, 0o644))
	s.loseNodes()
	rewound := s.Want(0, recoverLost+" --to-ts consistent --force=most-rows-lost"+s.kube,
		"resume saves them")
	s.Answers = "yes\n"
	return rewound.Command("resume") + " --yes", mark
}

func (s *site) wantHold(want bool) {
	s.Helper()
	_, err := os.Stat(s.sim.Volume(s.Namespace, "pd-basic-pd-0") + "/" + holdMark)
	if (err == nil) != want {
		s.Errorf("GC waits: %t", err == nil)
	}
}

// The helpers are gone when TiKV serves, so resume reads the rows in the new pods.
func resumeSavesTheRows(s *site) {
	resume, mark := s.leaveRowsUnsaved()
	s.must(os.Remove(mark))
	resumed := s.Want(0, resume, "GC waits", "The deleted rows are saved in")
	s.wantHold(false)
	if files, _ := filepath.Glob(resumed.Home + "/deleted-rows-*.jsonl"); len(files) != 1 {
		s.Error("the files are", files)
	}
	if _, late, _ := strings.Cut(resumed.Text, "Save the deleted rows\n"); strings.Contains(late,
		"creating pods") {
		s.Error("resume has made helpers beside running pods")
	}
	s.hasResumed()
	s.isAsBefore()
}

func gcWaitsForDeletedRows(s *site) {
	resume, mark := s.leaveRowsUnsaved()
	resumed := s.Want(0, resume, "GC waits only until")
	s.hasResumed()
	s.wantHold(true)
	s.must(os.Remove(mark))
	s.Want(0, "status"+s.kube, "GC waits until")
	s.Want(0, resumed.Command("deleted-rows"), "GC no longer waits")
	s.wantHold(false)
}
