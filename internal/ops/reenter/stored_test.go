package reenter

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/promise"
)

// STORE_RELEASE=NAME, in a checkout of that release, stores a deleted-rows file of five orders in
// tests/promise/NAME, with the dumps of two servers: a cluster that has got three of the orders
// again, and a sink that was reverted and then got all five.
func TestStoreTables(t *testing.T) {
	release := os.Getenv("STORE_RELEASE")
	if release == "" {
		t.Skip("STORE_RELEASE names no release")
	}
	s := startServer(t, bankSQL)
	dir := filepath.Join("../../../tests/promise", release)
	store := func(name string, command *exec.Cmd) {
		content, err := command.Output()
		check(t, err)
		check(t, os.WriteFile(filepath.Join(dir, name), content, 0o644))
	}
	dump := func(name, ownDatabase string) {
		store(name, exec.Command("mariadb-dump",
			append(s.Connect(), "--skip-comments", "--databases", "shop", ownDatabase)...))
	}
	o := s.enterOptions(newBank(5).write(t))
	store("reenter.jsonl", exec.Command("cat", o.File))

	o.Include = []string{".." + commitOf(3).String()}
	s.enter(o, 3, 0, 0)
	dump("reenter-cluster.sql", journalDatabase)

	o.Include = nil
	s.query("DROP DATABASE tikv_repair")
	s.revert(RevertOptions{Options: o.Options})
	s.enter(o, 5, 0, 0)
	dump("reenter-sink.sql", revertLogDatabase)
}

// The tables that a release has left on a server keep its transactions from being written twice.
func TestStoredTablesAreHonoured(t *testing.T) {
	for _, file := range promise.Files(t, "reenter.jsonl") {
		dir := filepath.Dir(file)
		t.Run(filepath.Base(dir), func(t *testing.T) {
			s := startServer(t, "")
			load := func(name string) {
				dump, err := os.ReadFile(filepath.Join(dir, name))
				check(t, err)
				s.query("DROP DATABASE IF EXISTS tikv_repair")
				s.Run(t, dump)
			}
			const allOrders = "995 1005 1000 5"
			load("reenter-cluster.sql")
			s.enter(s.enterOptions(file), 2, 3, 0)
			s.want(bankSummary, allOrders)

			load("reenter-sink.sql")
			if !s.revert(RevertOptions{Options: s.options(file)}) {
				t.Error("the revert of the release was not noticed")
			}
			s.want(bankSummary, allOrders)
		})
	}
}
