package fleet

import "os"

// The operator stops the cluster, declines the repair, and wants the pods back.
func holdOutlastsARejectedStart(s *site) {
	s.must(os.WriteFile(s.store(1)+"/panic_mark_file", nil, 0o644))
	s.Answers = "yes\n"
	s.Want(1, "recover"+s.kube, "panic-mark", "stay stopped")
	s.Want(1, "resume --yes"+s.kube, "check rejects this start", "--force=panic-mark")
	s.staysDown()
	s.Want(0, "resume --yes --force=panic-mark"+s.kube, "There is no repair to finish")
	s.awaitRunning("basic-tikv-1")
}
