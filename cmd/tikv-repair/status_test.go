package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/repair/backup"
)

// The store that is furthest from a start decides what status says about 30 stores.
func TestStatusOf30Stores(t *testing.T) {
	last := func(change func(*storeStatus, *backup.Backup)) func(*storeStatus, *backup.Backup) {
		return func(s *storeStatus, b *backup.Backup) {
			if b.StoreID == 30 {
				change(s, b)
			}
		}
	}
	undo := func(_ *storeStatus, b *backup.Backup) {
		b.State, b.CanUndo, b.Advice = "undone", false, backup.OthersToUndo(b)
	}
	for _, c := range []struct {
		change  func(*storeStatus, *backup.Backup)
		command string
		verdict string
	}{
		{func(*storeStatus, *backup.Backup) {}, "undo DIR",
			"the repair of all 30 stores is done, and can be undone"},
		{last(func(s *storeStatus, b *backup.Backup) {
			b.State, b.Fenced, b.Advice = "staged", true, advice.Say("to go back: `undo %D`", s.dir)
		}), "undo '/my data/30'", "a repair is unfinished on 1 of 30 stores. Start no TiKV"},
		{last(undo), "undo DIR",
			"the repair is undone on 1 of 30 stores. Start no TiKV until all are undone"},
		{undo, "discard --plan-id recover-1 DIR", "no repair is in place"},
		{last(func(s *storeStatus, _ *backup.Backup) { s.mark = "a mark" }), "check '/my data/30'",
			"panic_mark_file keeps TiKV from starting on 1 of 30 stores"},
		{func(s *storeStatus, b *backup.Backup) { // each store has its own repair
			b.RepairID, b.State, b.Error = fmt.Sprint("mend-", b.StoreID), "begun",
				strings.Repeat("a long reason, ", 9)
			b.Advice = advice.Say("finish %s; to go back: `undo %D`", b.RepairID, s.dir)
		}, "undo '/my data/1'", "a repair is unfinished on all 30 stores. Start no TiKV"},
	} {
		var all []storeStatus
		for id := uint64(1); id <= 30; id++ {
			s := storeStatus{dir: fmt.Sprint("/my data/", id)}
			b := &backup.Backup{RepairID: "recover-1", StoreID: id, State: "done", CanUndo: true,
				OtherStores: []uint64{id%30 + 1}, Operations: make([]backup.Operation, 50),
				Advice: advice.Say("start PD; to go back: `undo %D`", s.dir)}
			s.repairs = []*backup.Backup{b}
			c.change(&s, b)
			all = append(all, s)
		}
		text := statusDoc(all).Text(console.Format{Width: 100, Terminal: true})
		if strings.Count(text, "\n") > 40 ||
			!strings.HasSuffix(text, "\nResult: "+c.verdict+".\n") ||
			strings.Count(text, "\n    tikv-repair "+c.command+"\n") != 1 ||
			strings.Contains(text, "start PD") != strings.Contains(c.verdict, "can be undone") {
			t.Errorf("want %q and %q in at most 40 lines:\n%s", c.command, c.verdict, text)
		}
	}
}
