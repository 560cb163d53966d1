package losscheck

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// rowsOfText reads rows such as "9=a 5=-", with ";" between replicas. A version is its commit_ts
// and its value; "-" is a deletion, and "?" a value that is missing.
func rowsOfText(text string) (out []*rowWalk) {
	for replica := range strings.SplitSeq(text, ";") {
		x := new(report.Row)
		for word := range strings.FieldsSeq(replica) {
			var v report.RowVersion
			var value rune
			if _, err := fmt.Sscanf(word, "%d=%c", &v.Commit, &value); err != nil {
				panic(err)
			}
			v.Start, v.Deleted, v.NoValue = v.Commit-1, value == '-', value == '?'
			if !v.NoValue {
				v.Sum = uint64(value)
			}
			x.Versions = append(x.Versions, v)
		}
		if len(x.Versions) > 0 {
			out = append(out, walkInPieces(x.Versions))
		}
	}
	return out
}

// walkInPieces returns a walk that gets one version at a time.
func walkInPieces(versions []report.RowVersion) *rowWalk {
	return new(newRowWalk(report.Row{More: true}, func() ([]report.RowVersion, bool) {
		piece := versions[:1]
		versions = versions[1:]
		return piece, len(versions) > 0
	}))
}

func TestFates(t *testing.T) {
	rule := rowRule{safePoint: 10}
	for _, c := range []struct {
		deleted, kept, witnessed string
		want                     fate
	}{
		{"5=a", "5=a", "", kept},
		{"5=a", "8=b", "", kept},
		{"5=a", "", "", maybeCollected},
		{"5=a", "", "8=- 5=a", kept},
		{"8=b", "", "5=-", maybeCollected},
		{"8=b", "5=a", "", lost},
		{"8=-", "5=a", "", lost},
		{"8=-", "", "", kept},
		{"8=- 5=a", "", "", kept},
		{"18=- 5=a", "", "", partlyLost},
		{"15=a", "", "", lost},
		{"15=a", "15=?", "", lost},
		{"15=?", "", "", kept},
		{"15=a", "18=b", "", partlyLost},
		{"18=b 15=a", "18=b", "", partlyLost},
		{"15=a", "15=b", "", disputed},
		{"15=a", "15=b; 15=b", "", disputed},
		{"15=a", "15=b", "15=b", disputed},
		{"15=a", "15=b", "15=a", disputed},
		{"15=a", "15=b", "15=c", disputed},
		{"15=a", "15=b; 15=b", "15=a", disputed},
	} {
		others := otherRows{ofKeepers: rowsOfText(c.kept), ofBystanders: rowsOfText(c.witnessed)}
		if got := rule.judge(rowsOfText(c.deleted)[0], others).worst; got != c.want {
			t.Errorf("%+v: fate %d", c, got)
		}
	}
}

// Another value is given up only if an examination has decided so, or if damage explains it.
func TestOtherValue(t *testing.T) {
	one := otherRows{ofKeepers: rowsOfText("15=b")}
	two := otherRows{ofKeepers: one.ofKeepers, ofBystanders: rowsOfText("15=b")}
	joined := two
	joined.joined = two.ofKeepers // the keeper may have taken its record from the bystander
	for name, c := range map[string]struct {
		rule   rowRule
		others otherRows
		want   fate
	}{
		"outvoted": {rowRule{outvoted: []keyrange.Span{{}}}, one, kept},
		"outvoted elsewhere": {rowRule{outvoted: []keyrange.Span{{Start: []byte("z")}}}, two,
			disputed},
		"old, against two":    {rowRule{mayBeOld: true}, two, kept},
		"old, against one":    {rowRule{mayBeOld: true}, one, disputed},
		"old, against a join": {rowRule{mayBeOld: true}, joined, disputed},
	} {
		if got := c.rule.judge(rowsOfText("15=a")[0], c.others).worst; got != c.want {
			t.Errorf("%s: fate %d", name, got)
		}
	}
}

// The commit of a lock is garbage only before a deletion that GC may have taken.
func TestLockBeforeADeletion(t *testing.T) {
	rule, lock := rowRule{safePoint: 10}, report.RowLock{Start: 6}
	for row, want := range map[string]bool{
		"8=-": true, "10=-": true, "15=a 8=-": true, "11=-": false, "5=-": false, "8=a": false,
	} {
		j := rule.judge(rowsOfText(row)[0], otherRows{})
		if got := j.isCollected(lock); got != want {
			t.Errorf("%q: collected is %v", row, got)
		}
	}
}

// In all small cases, a row counts as kept only if a reader of the result gets its newest version
// or a later one, or if it is deleted anyway.
func TestKeptMeansKept(t *testing.T) {
	var all []string
	for _, newer := range []string{"", "15=a", "15=b", "15=-", "15=?"} {
		for _, older := range []string{"", "5=a", "5=b", "5=-", "5=?"} {
			all = append(all, newer+" "+older)
		}
	}
	newest := func(rows []*rowWalk) (v report.RowVersion) {
		if len(rows) > 0 {
			v = rows[0].newest
		}
		return v
	}
	for _, deleted := range all[1:] {
		for _, keeper := range all {
			for _, witness := range all {
				x, others := rowsOfText(deleted), otherRows{ofKeepers: rowsOfText(keeper),
					ofBystanders: rowsOfText(witness)}
				if (rowRule{safePoint: 10}).judge(x[0], others).worst != kept {
					continue
				}
				own, served := newest(x), newest(others.ofKeepers)
				switch {
				case own.NoValue, own == served, served.Commit > own.Commit:
				case own.Deleted && served.Deleted:
				case served.Commit == 0 && (own.Deleted ||
					otherRows{ofBystanders: rowsOfText(witness)}.showDeleted(own)):
				default:
					t.Errorf("%q is kept by %q, beside %q", deleted, keeper, witness)
				}
			}
		}
	}
}
