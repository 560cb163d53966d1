package main

import (
	"strings"
	"testing"
)

// In tidb-mistakes, ALTER USER has committed at alterUser, and the last mistake before lastMistake.
const alterUser, lastMistake = "471501387597348866", "471501391249539074"

func TestScriptRevertsAChangeOfAnAccount(t *testing.T) {
	s := newSite(t, "tidb-mistakes")
	script, _ := s.run(0, "diff --format sql --transaction "+alterUser, s.dirs...)
	if !strings.Contains(script, "UPDATE `mysql`.`user` SET `User_attributes`=") ||
		!strings.HasSuffix(script, "\nFLUSH PRIVILEGES;\n") {
		t.Error(script)
	}
}

func TestDiffSelectsTransactions(t *testing.T) {
	s := newSite(t, "tidb-mistakes")
	diff := "diff --table shop.items,mysql.user --from " + beforeMistakes + " --to " + lastMistake
	onlyAccount := alterUser + ".." + alterUser
	for flags, want := range map[string]string{
		" --include " + onlyAccount:                   "0 added, 1 changed, 0 deleted",
		" --exclude " + onlyAccount:                   "0 added, 500 changed, 0 deleted",
		" --json --include " + onlyAccount:            `"table":"mysql.user"`,
		" --format sql --exclude " + onlyAccount:      "shop.items: 500 rows are changed back",
		" --format sql --include " + alterUser + "..": "reverts 1 transaction: the selected",
	} {
		if out, said := s.run(0, diff+flags, s.dirs...); !strings.Contains(out+said, want) {
			t.Errorf("%s: %.500s\n%s", flags, out, said)
		}
	}
	if out, said := s.run(16, diff+" --format sql --exclude 7", s.dirs...); out != "" ||
		!strings.Contains(said, "--exclude: found no changed row of the transaction 7") {
		t.Error(out, said)
	}
	s.run(16, "diff --transaction "+alterUser+" --include "+onlyAccount, s.dirs...)
}

// The period has a DROP TABLE and a TRUNCATE, which no script reverts.
func TestScriptWithStatus2WritesNothing(t *testing.T) {
	s := newSite(t, "tidb-mistakes")
	diff := "diff --format sql --table shop.* --from " + beforeMistakes + " --to " + lastMistake
	script, _ := s.run(2, diff, s.dirs...)
	s.wantTexts(script, "!UPDATE", "name them with --table")
}
