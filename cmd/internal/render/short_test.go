package render

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

var (
	countedGroup = regexp.MustCompile(`(\d+) (?:tables|key ranges) \((.*?) and (\d+) more\)`)
	countedOwn   = regexp.MustCompile(`(\d+) of TiDB's own tables`)
	tableName    = regexp.MustCompile(`[a-z]+\.t\d+`)
)

// However a list is shortened, its names and numbers add up to all tables, and users come first.
func TestListsHaveTheRightTotal(t *testing.T) {
	const most = 7
	for n := range most * most * most {
		counts := map[loss.Owner]int{loss.User: n % most, loss.System: n / most % most,
			loss.KeyRange: n / most / most}
		var tables []loss.Table
		for owner, count := range counts {
			for i := range count {
				table := loss.Table{Name: fmt.Sprintf("%s.t%d", owner, i), Owner: owner}
				if owner == loss.KeyRange {
					table.Name, table.Keys = "", fmt.Sprint("keys.t", i)
				}
				tables = append(tables, table)
			}
		}
		list := listTables(loss.Join(tables))
		total := len(tableName.FindAllString(list, -1))
		for _, group := range countedGroup.FindAllStringSubmatch(list, -1) {
			all, _ := strconv.Atoi(group[1])
			hidden, _ := strconv.Atoi(group[3])
			total += hidden
			if all != hidden+len(tableName.FindAllString(group[2], -1)) {
				t.Errorf("%q does not add up", group[0])
			}
		}
		if own := countedOwn.FindStringSubmatch(list); own != nil {
			count, _ := strconv.Atoi(own[1])
			total += count
		}
		usersAreFirst := counts[loss.User] == 0 ||
			strings.HasPrefix(tableName.FindString(list), "user.")
		if total != len(tables) || !usersAreFirst {
			t.Errorf("%v: %q", counts, list)
		}
	}
}

func TestPeriodHasTheLengthOfTheLoss(t *testing.T) {
	const ms = mvcc.TS(1 << 18)
	const second, commit = 1000 * ms, 120_000 * ms // two minutes after the epoch
	for want, p := range map[string]*loss.Period{
		"commits at 1970-01-01T00:02:00.000Z may be missing": loss.NewPeriod(commit-1, commit,
			false),
		"commits may be missing from 1970-01-01T00:02:00.000Z on, for at most 2s. " +
			"In quiet regions, it may begin 1m0s earlier": loss.NewPeriod(commit-60*second,
			commit+2*second, false).BeginLikelyAt(commit),
		"commits may be missing from 1970-01-01T00:01:59.000Z on, for at most 3s": loss.NewPeriod(
			commit-second, commit+2*second, false).BeginLikelyAt(commit),
		"commits may be missing from 1970-01-01T00:02:00.000Z on, for at most 30s. Those that " +
			"reached only the lost stores are not counted": loss.NewPeriod(commit, commit+1, true).
			EndBy(commit + 30*second),
	} {
		if got := describePeriod(p); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
