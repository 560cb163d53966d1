package fleet

import (
	"os"
	"path/filepath"
	"strings"
)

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

// The helpers are gone when TiKV serves, so resume reads the rows in the new pods.
func resumeSavesTheRows(s *site) {
	resume, mark := s.leaveRowsUnsaved()
	s.must(os.Remove(mark))
	resumed := s.Want(0, resume, "The deleted rows are saved in")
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

func rowsAreSavedAfterResume(s *site) {
	resume, mark := s.leaveRowsUnsaved()
	resumed := s.Want(0, resume, "has not saved the deleted rows")
	s.hasResumed()
	s.must(os.Remove(mark))
	s.Want(0, "status"+s.kube, "Not saved")
	s.Want(0, resumed.Command("deleted-rows"), "The deleted rows are saved in")
}
