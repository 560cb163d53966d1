package losscheck

import (
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// shareOfText makes the share of a store from words:
//
//	all, left, right  its replicas: of a schema in one region, or in two
//	has               it has the definition of table 7, which is in the left region
//	lags              it is behind in all its regions
//	partial, damaged, applying
//
// Each store has the definition of table 8.
func shareOfText(text string) *schemaShare {
	is := func(word string) bool { return slices.Contains(strings.Fields(text), word) }
	answer := Schema{Tables: []report.TableName{{ID: 8}}, Partial: is("partial")}
	if is("has") {
		answer.Tables = append(answer.Tables, report.TableName{ID: 7})
	}
	border, index := raftstate.Key("mDB:5"), uint64(20-10*replicastate.Btoi(is("lags")))
	var live []Replica
	var read []keyrange.Span
	for word, r := range map[string]*raftstate.Region{
		"all": {ID: 1}, "left": {ID: 2, EndKey: border}, "right": {ID: 3, StartKey: border},
	} {
		if is(word) {
			live = append(live,
				Replica{Region: r, Applied: index, Last: index, Applying: is("applying")})
			read = append(read, keyrange.Span{Start: r.StartKey, End: r.EndKey})
		}
	}
	if !is("all") {
		answer.Split = &report.SplitSchema{Read: keyrange.Union(read)}
	}
	return newSchemaShare(answer, live, is("damaged"))
}

func joinTexts(stores []string, survivedUpTo mvcc.TS) *joinedSchema {
	var shares []*schemaShare
	for _, text := range stores {
		shares = append(shares, shareOfText(text))
	}
	return joinSchema(shares, survivedUpTo)
}

// dropsTable tells whether the joined schema of some stores takes table 7 for dropped.
func dropsTable(stores []string, survivedUpTo mvcc.TS) bool {
	return joinTexts(stores, survivedUpTo).isDropped(space{table: 7}, 10)
}

func TestTableSeemsDroppedIfOnlyLaggingStoresHaveIt(t *testing.T) {
	for stores, want := range map[string]bool{
		"all has lags; all damaged":        true,
		"all has lags; all has lags; all":  true,
		"left has lags; left":              true,
		"all; all":                         false,
		"all has; all":                     false,
		"all has; all lags":                false,
		"all has lags; all has; all":       false,
		"all has lags; all partial":        false,
		"left has lags; right":             false,
		"left right has lags; right":       false,
		"left right has lags; left; right": true,
	} {
		if got := joinTexts(strings.Split(stores, ";"), 0).seemsDropped(7); got != want {
			t.Errorf("%s: %v", stores, got)
		}
	}
}

func TestJoinedSchema(t *testing.T) {
	for stores, want := range map[string]bool{
		"all":                                    true,
		"all partial":                            false,
		"all applying":                           false,
		"all has; all; all":                      false,
		"all has; all lags; all lags":            false,
		"all has lags; all":                      true,
		"all has lags; all damaged":              false,
		"all has lags; all damaged; all damaged": true,
		"all has lags; all has lags; all":        false,
		"all has lags; all has lags; all; all":   true,
		"all has damaged; all":                   true,
		"all has damaged; all lags":              false,
		"left":                                   false,
		"right":                                  false,
		"left; right":                            true,
		"left has; right":                        false,
		"left has lags; right; right":            false,
		"left right has lags; left; right":       true,
		"left partial; left; right":              true,
		"left partial; left lags; right":         false,
	} {
		if got := dropsTable(strings.Split(stores, ";"), mvcc.MaxTS); got != want {
			t.Errorf("%s: dropped is %v", stores, got)
		}
	}
}

// Without a loss statement, only a later table shows that the schema is new enough.
func TestLaterTableShowsDrop(t *testing.T) {
	for stores, want := range map[string]bool{
		"all; all":                 true,
		"all; all damaged":         true,
		"all":                      false,
		"all damaged; all damaged": false,
		"left right; left right":   false,
	} {
		if got := dropsTable(strings.Split(stores, ";"), 0); got != want {
			t.Errorf("%s: dropped is %v", stores, got)
		}
	}
}

// A table was created after the stores that lag have stopped. No three stores with parts of the
// schema take it for dropped, as long as one has the current replica of its definition.
func TestNewTableIsNeverDropped(t *testing.T) {
	var current, others []string
	for _, regions := range []string{"left ", "left right "} {
		for _, state := range []string{"has", "has damaged", "has partial", "partial", "applying"} {
			current = append(current, regions+state)
		}
		others = append(others, regions+"lags", regions+"lags damaged", regions+"lags partial")
	}
	all := slices.Concat(current, others, []string{"right", "right lags", "right partial"})
	for _, first := range all {
		for _, second := range current {
			for _, third := range all {
				if stores := []string{first, second, third}; dropsTable(stores, mvcc.MaxTS) {
					t.Errorf("%q: dropped", stores)
				}
			}
		}
	}
}

// The newest definition tells which indexes exist, if it is newer than their entries.
func TestDroppedIndex(t *testing.T) {
	before, after := shareOfText("all lags"), shareOfText("all")
	before.tables[7] = report.TableName{ID: 7, CommitTS: 5, Indexes: []int64{1, 2}}
	after.tables[7] = report.TableName{ID: 7, CommitTS: 20, Indexes: []int64{1}}
	for _, shares := range [][]*schemaShare{{before, after}, {after, before}} {
		j := joinSchema(shares, mvcc.MaxTS)
		first, second := space{table: 7, index: 1}, space{table: 7, index: 2}
		if j.isDropped(first, 10) || !j.isDropped(second, 10) || j.isDropped(second, 30) {
			t.Errorf("the definition is %+v", j.tables[7])
		}
	}
}
