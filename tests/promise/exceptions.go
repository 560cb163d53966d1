package promise

import (
	"path/filepath"
	"strings"
)

// Today returns a line of a released file as today's tool plays it. The result of a script may have
// several lines.
func Today(file, line string) string {
	for _, e := range exceptions {
		for release := range strings.FieldsSeq(e.releases) {
			if strings.HasSuffix(filepath.ToSlash(file), release+"/"+e.file) {
				line = strings.Replace(line, e.was, e.now, 1)
			}
		}
	}
	return line
}

// exception replaces a part of one line in the file of some releases. The replacement asserts the
// right result.
type exception struct {
	releases, file string
	was, now       string
}

const (
	quorum    = "tests/cli/quorum.txtar"
	notAStore = "tests/cli/not-a-store.txtar"
	usage     = "tests/cli/usage.txtar"
	tables    = "tests/cli/tables.txtar"
	byHand    = "docs/runbooks/by-hand.md"

	sinceTables = "03d74b8 3f4d539 94962ab da38d77 f488a93 f79e18b fcf0c3f"
	noStart     = "docs/runbooks/store-does-not-start.md"

	unverified = " --force=rows-not-compared"

	quorumT = "470610676202602500"
	// emptyFor61 asserts that plan.json replaces region 61 with an empty region.
	emptyFor61 = ` && grep -q '"kind":"tombstone","region_id":61,' plan.json` +
		` && grep -q '"decision":"create"' plan.json`
)

var exceptions = []exception{
	// Wrong results.

	// The release gave a new region the id after the highest one that it had seen. PD may have
	// given that id to a region on a lost store.
	{"54c56aa", "docs/runbooks/quorum-lost.md", "region --region 1001 /data/tikv-8",
		"region --all /data/tikv-8 | grep -E '^1[0-9]{8} +.x.x00.x00.x00. +.x.x00.x00.x01'"},
	// release of two stores ended with 0, and left the second one fenced.
	{"54c56aa", quorum, "exists m/store3/panic_mark_file", "! exists m/store3/panic_mark_file"},
	// A Unix time was a problem that --force accepts, and the rewind would have deleted every row.
	{"61652ed", "tests/cli/reset-mistakes.txtar",
		"status 1 reset --to-ts 1732164613 --safe-point 0 --yes s/data",
		"status 16 reset --to-ts 1732164613 --safe-point 0 --yes s/data\nstderr 'Unix time'"},
	// dump ended with 0 on a store that lacks a range, although a store cannot tell whether such a
	// range has rows. This one has 27: the rewind has deleted a replica that lags, and TiKV copies
	// it again. The next lines of the script assert that the other store has all rows.
	{"54c56aa", quorum, "status 0 dump --at " + quorumT + " n/store0",
		"status 2 dump --at " + quorumT + " n/store0\n" +
			"stderr '^390 rows'\nstderr 'no directory has the keys from .r.x00.x00.x01'\n" +
			"status 0 dump --at " + quorumT + " n/store0 n/store3\nstderr '^417 rows'"},
	{"54c56aa", quorum, "status 0 dump --at " + quorumT + " n/store3",
		"status 0 dump --at " + quorumT + " n/store3\nstderr '^417 rows'"},

	// Deletions that nothing has verified.

	// tombstone deleted rows without having seen another replica of them.
	{"03d74b8 3f4d539 54c56aa 61652ed 94962ab da38d77 f488a93 f79e18b fcf0c3f",
		byHand, "tombstone --regions 61 --yes",
		"tombstone --regions 61 --yes" + unverified},
	{"03d74b8 3f4d539 54c56aa 61652ed 94962ab da38d77 f488a93 f79e18b fcf0c3f",
		noStart, "tombstone --regions 10,36,48,56,60 --yes",
		"tombstone --regions 10,36,48,56,60 --yes" + unverified},
	{"54c56aa",
		noStart, "tombstone --regions 10,36,48,56,60 --dry-run",
		"tombstone --regions 10,36,48,56,60 --dry-run" + unverified},
	{"03d74b8 3f4d539 61652ed 94962ab da38d77 f488a93 f79e18b fcf0c3f",
		noStart, "tombstone --regions 37 --yes",
		"tombstone --regions 37 --yes" + unverified},
	{"3f4d539 94962ab da38d77 f488a93 f79e18b fcf0c3f",
		"tests/cli/check-gaps.txtar", "tombstone --regions 6,12 --yes",
		"tombstone --regions 6,12 --yes" + unverified},

	// dump promised the newest rows of a minority, although other stores could have newer ones.
	{"61652ed " + sinceTables, quorum, "status 0 dump --at 18446744073709551615 n/store3",
		"status 2 dump --at 18446744073709551615 n/store3"},
	// dump promised all rows without the MANIFEST, although the info log cannot rule out that an
	// SST is missing.
	{"61652ed " + sinceTables, "tests/cli/mend.txtar",
		"status 0 dump --without-manifest --at 470610469876137985 data",
		"status 2 dump --without-manifest --at 470610469876137985 data\nstderr '^624 rows'"},
	// The script reverted a part of a transaction, whose other tables have changed their schema.
	{"61652ed " + sinceTables, tables,
		"status 0 diff --from 470608773120000000 --to 470609716838400000 --format sql s",
		"status 2 diff --from 470608773120000000 --to 470609716838400000 --format sql s"},
	// diff ended with 0, although no store has a range in which it looks for other keys.
	{sinceTables, tables, "status 0 diff --transaction 470609874124800000 blind",
		"status 2 diff --transaction 470609874124800000 blind"},

	// Refusals of a release, of commands that the tool now understands.

	// A plan without a T needs no answers before apply. The preview leaves the store to the script.
	{"54c56aa", quorum, "status 12 apply --plan first.json --yes m/store0",
		"status 0 apply --plan first.json --dry-run m/store0"},
	// A script for a fleet need not know whether a plan has questions.
	{"54c56aa", quorum, "status 16 collect --answer plan.json",
		"status 0 collect --answer plan.json"},
	// --failed-stores is optional: a cluster that has lost no store may need a repair, too. The
	// command still refuses here, and names the stores.
	{"54c56aa", quorum, "status 16 drop-peers n/store0 n/store3",
		"status 1 drop-peers n/store0 n/store3\nstderr 'failed-stores 1,8'"},
	// --tail has no effect, so it is no error with several stores. The command lacks --pd.
	{"54c56aa 61652ed", quorum,
		"status 16 reset --to-ts " + quorumT + " --tail drop n/store0 n/store3",
		"status 1 reset --to-ts " + quorumT + " --tail drop n/store0 n/store3\n" +
			"stderr 'unknown-safe-point'"},
	// inspect shows PD beside the store.
	{"54c56aa", "tests/cli/limits.txtar", "status 16 inspect --pd m/pd m/store2",
		"status 0 inspect --pd m/pd m/store2\nstdout 'PD knows 3 stores'"},
	// So does check. This PD is of another cluster.
	{"61652ed 03d74b8 da38d77", "tests/cli/check.txtar", "status 16 check --pd power/pd whole/data",
		"status 1 check --pd power/pd whole/data\nstdout 'cluster-mix'"},
	// Stores of partitioned-raft-kv can be read.
	{"54c56aa", notAStore, "status 2 inspect v2/data",
		"status 0 inspect v2/data\nstdout 'partitioned-raft-kv'"},
	{"54c56aa", notAStore, "status 2 dump --at 1 v2/data",
		"status 0 dump --at 1 v2/data\nstderr '^0 rows'"},
	// dump reads several stores, and writes CSV. The script has none of these directories.
	{"54c56aa 61652ed 03d74b8", usage, "status 16 dump --at 1 one two",
		"status 10 dump --at 1 one two\nstderr 'one: there is no such directory'"},
	{"54c56aa", usage, "status 16 dump --at 1 --format csv data",
		"status 10 dump --at 1 --format csv data\nstderr 'data: there is no such directory'"},

	// Texts for people are not promised, and these pages cut the preview with grep. The plan tells
	// the same.

	{"54c56aa", byHand, ` 2>&1 | grep -E '^(regions|loss|tables|region|61|100|plan.*written)'`,
		emptyFor61},
	{"61652ed 03d74b8", byHand, ` | grep -A1 -E '^region.* (61|10000)'`, emptyFor61},
}
