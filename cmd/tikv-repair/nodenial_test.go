package main

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/records"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// TestReadersDenyNoWrite plants one write in each kind of store, and asks each reading command. The
// command must show the write, refuse with the reason, or name the keys that it has left out.
func TestReadersDenyNoWrite(t *testing.T) {
	t.Parallel()
	const at = mvcc.TS(471600000000000000)      // after all commits of these fixtures
	value := []byte("\x80\x00\x00\x00\x00\x00") // a row of TiDB without columns

	// The ways to write a key.
	commit := func(key []byte) report.Record {
		w := mvcc.Write{Type: mvcc.WritePut, StartTS: at - 1, ShortValue: value,
			HasShortValue: true}
		return report.Record{CF: scan.CFWrite, Key: mvcc.DataKey(key, at), Value: w.Append(nil)}
	}
	putV1 := func(key []byte) report.Record {
		return report.Record{CF: scan.CFDefault, Key: append([]byte("z"), key...), Value: value}
	}
	putV1TTL := func(key []byte) report.Record {
		r := putV1(key)
		r.Value = slices.Concat(value, make([]byte, 8))
		return r
	}
	putV2 := func(key []byte) report.Record {
		return report.Record{CF: scan.CFDefault, Key: mvcc.DataKey(key, at),
			Value: records.AppendRawV2(nil, value, 0, false)}
	}

	// The kinds of stores.
	plain := func(archive string) func(*testing.T) *vfs.MemFS {
		return func(t *testing.T) *vfs.MemFS { return fixtures.Mem(t, archive) }
	}
	tidb := func(t *testing.T) *vfs.MemFS { return shop.Mem(t) }
	tidbV2 := func(t *testing.T) *vfs.MemFS {
		mem := fixtures.Mem(t, "raw-v2")
		shop.Add(t, mem)
		return mem
	}

	// An answer is an exit status, and a pattern for the output. KEY is the key in hex.
	type answer struct {
		status  int
		pattern string
	}
	type answers map[string]answer
	period := fmt.Sprintf("%d --%%s %d", at-10, at+10)
	history := "history --since " + fmt.Sprintf(period, "until")
	diff := "diff --safe-point 1 --from " + fmt.Sprintf(period, "to")
	commands := []struct {
		name, line string
		shows      answer
	}{
		{"history", history, answer{0, "Result: 1 row written, 0 deleted"}},
		{"history of the key", history + " --key-from KEY", answer{0, "Result: 1 row written"}},
		{"history --verbose", history + " --verbose", answer{0, `by time\n.*\n.* ` + at.String()}},
		{"diff", diff, answer{0, `(?ms)^\+ .*^1 added, 0 changed, 0 deleted`}},
		{"diff of the key", diff + " --key-from KEY", answer{0, "1 added, 0 changed"}},
		{"diff --json", diff + " --json", answer{0, `"change":"added".*"key":"KEY"`}},
		{"diff --transaction", "diff --safe-point 1 --transaction " + at.String(),
			answer{0, "1 added, 0 changed"}},
		{"diff --format sql", diff + " --format sql", answer{0, "DELETE FROM"}},
		{"dump", "dump --at " + at.String(), answer{0, "(?m)^KEY\t800000000000$"}},
		{"tables", "tables", answer{0, `(?m)^Shop.orders +4 `}},
		{"mvcc", "mvcc --key KEY", answer{0, "800000000000"}},
		{"region", "region --key KEY", answer{0, `(?m)^region .*\n\d+ `}},
		{"scan", "scan --cf CF", answer{0, "800000000000"}},
		{"inspect", "inspect", answer{0, "newest commit +" + at.String()}},
		{"compare", "compare /before", answer{1, "1 different"}},
	}

	// What the commands answer if they cannot show the write.
	with := func(a answers, as answer, names ...string) answers {
		out := answers{}
		maps.Copy(out, a)
		for _, name := range names {
			out[name] = as
		}
		return out
	}
	byDefault := []string{"history", "history --verbose", "diff", "diff --json",
		"diff --format sql"}
	byKey := []string{"history of the key", "diff of the key"}
	noTiDB := answers{"tables": {16, "there are no tables of TiDB"},
		"diff --format sql": {16, "needs tables of TiDB"}}
	besideTiDB := answers{"tables": {0, `(?m)^Shop.orders +3 `},
		"diff --format sql": {2, "1 key has changed outside of TiDB's tables"}}
	noTransaction := answer{16, "no transaction .* has written rows of these tables or keys"}
	uncounted := with(with(besideTiDB, noTransaction, "diff --transaction"),
		answer{0, "not counted: TiDB's schema, its own tables, and .* DROP .* --key-from 00"},
		byDefault...)
	rawV1 := with(with(noTiDB, answer{0, "raw data V1"}, "inspect"),
		answer{16, "raw data of API V1(TTL)? has no versions"},
		slices.Concat(byDefault, byKey, []string{"diff --transaction"})...)
	rawBesideTiDB := with(uncounted, answer{2, "raw data of API V1 beside transactional data"},
		slices.Concat(byDefault, byKey, []string{"dump"})...)
	rawBesideTiDB["diff --format sql"] = uncounted["diff --format sql"] // only for TiDB's tables
	rawBesideTiDB["inspect"] = answer{0, "API version +V1"}
	rawBesideTiDB["scan"] = answer{2, "800000000000.*the key is not a transactional one"}
	inSpace := func(key []byte) []byte { return append(mvcc.KeyspacePrefix(shop.Keyspace), key...) }
	row := describe.TableRowKey(shop.Orders, 77)

	kinds := []struct {
		name   string
		store  func(*testing.T) *vfs.MemFS
		key    []byte
		write  func([]byte) report.Record
		flags  string // for history and diff
		except answers
	}{
		{"TiDB", tidb, row, commit, "", nil},
		{"TiDB, its own table", tidb, describe.TableRowKey(20, 77), commit, "",
			with(uncounted, answer{2, `(?s)\+ mysql.stats_meta.*1 added`}, "diff --transaction")},
		{"TiDB, a dropped table", tidb, describe.TableRowKey(8000, 77), commit, "",
			with(uncounted, answer{0, "not counted: 1 key that differs in dropped"}, "compare")},
		{"TiDB, a key before its own", tidb, []byte("/*app"), commit, "", besideTiDB},
		{"TiDB, a key near its schema", tidb, []byte("myjfs\xFDA"), commit, "", besideTiDB},
		{"TiDB, a key near its tables", tidb, []byte("test\xFDA"), commit, "", besideTiDB},
		{"TiDB, a key after its own", tidb, []byte("\xFF\xFFapp"), commit, "", besideTiDB},
		{"TiDB and RawKV V1", tidb, []byte("raw"), putV1, "", rawBesideTiDB},
		{"TxnKV", plain("single-clean-stop"), []byte("app"), commit, "", noTiDB},
		{"RawKV V1", plain("raw-v1"), []byte("raw"), putV1, "", rawV1},
		{"RawKV V1 with TTL", plain("raw-v1ttl"), []byte("raw"), putV1TTL, "", rawV1},
		{"RawKV V2", plain("raw-v2"), []byte("r\x00\x00\x00raw"), putV2, "", noTiDB},
		{"RawKV V2, its keyspace", plain("raw-v2"), []byte("r\x00\x00\x07raw"), putV2,
			"--keyspace 7", noTiDB},
		{"TxnKV V2", plain("raw-v2"), []byte("x\x00\x00\x07app"), commit, "", noTiDB},
		{"TiDB and RawKV V2", tidbV2, []byte("r\x00\x00\x00raw"), putV2, "", besideTiDB},
		{"TiDB and RawKV V2, its keyspace", tidbV2, []byte("r\x00\x00\x07raw"), putV2,
			"--keyspace 7", with(besideTiDB, noTiDB["diff --format sql"], "diff --format sql")},
		{"TiDB in another keyspace", tidbV2, inSpace(row), commit, "", besideTiDB},
		{"TiDB in the keyspace", tidbV2, inSpace(row), commit, "--keyspace 5",
			with(nil, besideTiDB["tables"], "tables")},
		{"another key in TiDB's keyspace", tidbV2, inSpace([]byte("app")), commit, "--keyspace 5",
			besideTiDB},
	}
	for _, c := range fixtures.Some(5, kinds) {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			mem, record := c.store(t), c.write(c.key)
			addSecondStore(t, mem, "/before") // it lacks the write
			putInto(t, mem, []string{"/data"}, record)
			fill := strings.NewReplacer("KEY", fmt.Sprintf("%X", c.key), "CF", record.CF).Replace
			ask := func(line string, want answer) {
				t.Helper()
				got := read(t, mem, fill(line), "/data")
				if got.status != want.status ||
					!regexp.MustCompile(fill(want.pattern)).MatchString(got.out+got.talk) {
					t.Errorf("%s: status %d, want %v\n%.600s\n%.600s", fill(line), got.status, want,
						got.talk, got.out)
				}
			}
			for _, command := range commands {
				line := command.line
				if strings.HasPrefix(line, "history") || strings.HasPrefix(line, "diff") {
					line += " " + c.flags
				}
				ask(line, cmp.Or(c.except[command.name], command.shows))
			}
			// Clients of API V2 know their keys without the keyspace.
			if k := mvcc.DescribeUserKey(c.key); k.KeyspaceID != nil {
				own := fmt.Sprintf("%X", c.key[4:])
				ask("mvcc --key "+own, answer{0, "this key has no keyspace"})
				ask(fmt.Sprintf("dump --at %d --keyspace %d --to %s", at, *k.KeyspaceID, own),
					answer{0, "outside of the keyspace.* KEY "})
			}
		})
	}
}

// addSecondStore copies /data to dir, and gives the copy another store id.
func addSecondStore(t *testing.T, mem *vfs.MemFS, dir string) {
	t.Helper()
	other := fixtures.Clone(t, mem)
	if err := cmp.Or(other.Rename("/data", dir), fixtures.ClonePath(other, mem, dir)); err != nil {
		t.Fatal(err)
	}
	s, err := scan.Open(memfs.New(mem), dir, scan.Options{})
	if err != nil {
		t.Fatal(err)
	}
	s.Close()
	s.Ident.StoreID += 1000
	putInto(t, mem, []string{dir},
		report.Record{CF: scan.CFDefault, Key: raftstate.StoreIdentKey(), Value: s.Ident.Encode()})
}
